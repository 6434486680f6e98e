/** Reloads TLS credentials when their files change, warns before expiry, and disconnects revoked peers. */

import { X509Certificate } from 'node:crypto'
import { stat } from 'node:fs/promises'
import { resolve } from 'node:path'
import type { TLSSocket } from 'node:tls'
import { isDeepStrictEqual } from 'node:util'
import { MeshError } from '../../../protocols/errors.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import { certificatesIn, looksLikePath } from '../pem.ts'
import { type Credentials, credentialError, type SecureOptions, secureOptions } from './credentials.ts'
import type { RevocationLists } from './revocations.ts'
import type { RevocationCheck, Validity } from './trust-store.ts'

/** `key` is the configuration path of the certificate or revocation list. */
export type CertificateEvent =
  /** The files changed, and new connections use the new credentials. */
  | { kind: 'certificate-reloaded'; key: string }
  /** The changed files are invalid. The previous `cert` and `key`, or `ca` and `crl`, stay in use. */
  | { kind: 'certificate-refused'; key: string; message: string }
  /** Less than a third of the validity period remains. `until` is the expiry in Unix time (ms). Emitted daily. */
  | { kind: 'certificate-expiring'; key: string; until: number }
  /** A peer was disconnected or rejected because its certificate is revoked. */
  | { kind: 'certificate-revoked'; key: string; peer: string; serial: string }

/** The revocation lists that the node shares with its mesh. */
export interface SharedRevocations {
  readonly revokes: RevocationCheck
  /** The listener is called when the lists have changed. Returns a function that unsubscribes. */
  subscribe(listener: () => void): () => void
}

const POLL_MS = 1_000
const DAY_MS = 86_400_000

export class TlsCertificates {
  /** Called after a reload, with the options for new connections. */
  onChange: (secure: SecureOptions) => void = () => {}
  /**
   * Called with credentials that are about to take effect. Throws `ERR_CONFIG` to reject them. Returns the validity
   * period to warn about, by default that of the first certificate.
   */
  adopt: (secure: SecureOptions, revocations: RevocationLists | undefined) => Validity | undefined = ({ cert }) => {
    if (cert === undefined) return undefined
    const { validFromDate, validToDate } = new X509Certificate(cert)
    return { from: validFromDate.getTime(), until: validToDate.getTime() }
  }
  readonly #credentials: Credentials
  readonly #at: string
  readonly #clock: Clock
  readonly #emit: (event: CertificateEvent) => void
  /** Used only with a revocation list. The certificate is kept because Node.js returns it to a client only once. */
  readonly #connected = new Map<TLSSocket, X509Certificate>()
  #secure: SecureOptions = {}
  #revocations: RevocationLists | undefined
  /** The certificates in `ca`, if there is a revocation list. */
  #authorities: X509Certificate[] = []
  #validity: Validity | undefined
  /** Fingerprints of the files in use, of the files that last failed to load, and of those last reported. */
  #seen = ''
  #lastFailed = ''
  #reported = ''
  /** When each option was last warned about, in Unix time (ms). */
  readonly #warned = new Map<string, number>()
  #timer: Timer | undefined
  #stopped = false
  readonly #shared: SharedRevocations | undefined
  readonly #unsubscribe: (() => void) | undefined

  constructor(
    credentials: Credentials,
    at: string,
    clock: Clock,
    emit: (event: CertificateEvent) => void,
    shared?: SharedRevocations
  ) {
    this.#shared = shared
    this.#unsubscribe = shared?.subscribe(() => this.#closeRevoked())
    this.#credentials = credentials
    this.#at = at
    this.#clock = clock
    this.#emit = emit
  }

  /** The current TLS options. OpenSSL takes a delta list for a complete one, so it gets no list with a flaw. */
  get secure(): SecureOptions {
    const flaws = this.#revocations?.flaws
    return flaws?.some(Boolean) ? { ...this.#secure, crl: this.#secure.crl!.filter((_, i) => !flaws[i]) } : this.#secure
  }

  /** The validity periods of the certificate and the revocation lists, by configuration path. */
  get periods(): [key: string, validity: Validity][] {
    const periods = Object.entries({ cert: this.#validity, crl: this.#revocations })
    return periods.flatMap(([name, validity]) => (validity === undefined ? [] : [[`${this.#at}.${name}`, validity]]))
  }

  /** Loads the files and polls them until `stop`. Rejects with `ERR_CONFIG`. */
  async start(): Promise<void> {
    this.#seen = await this.#stamps()
    try {
      await this.#use(await secureOptions(this.#credentials, this.#at))
    } catch (error) {
      throw this.#withFile(error as MeshError)
    }
    // Expiry warnings wait for the first poll, so that listeners can attach.
    this.#schedulePoll()
  }

  /**
   * Call after each handshake, so that a later revocation closes the socket. Returns false if the peer is revoked
   * by a list that the handshake did not use; the caller must then close the socket.
   */
  admit(socket: TLSSocket): boolean {
    const certificate = (this.#revocations ?? this.#shared) && socket.getPeerX509Certificate()
    if (certificate === undefined) return true
    if (this.#isRevoked(socket, certificate)) return false
    this.#connected.set(socket, certificate)
    socket.once('close', () => this.#connected.delete(socket))
    return true
  }

  stop(): void {
    this.#stopped = true
    this.#unsubscribe?.()
    this.#timer?.cancel()
  }

  #schedulePoll(): void {
    if (this.#stopped) return
    const delay = this.#clock.align?.(POLL_MS) ?? POLL_MS
    this.#timer = this.#clock.after(delay, () => void this.#poll().finally(() => this.#schedulePoll()))
  }

  async #poll(): Promise<void> {
    this.#warn()
    const stamps = await this.#stamps()
    if (stamps === this.#seen) return
    try {
      await this.#use(await secureOptions(this.#credentials, this.#at))
    } catch (error) {
      // The certificate and key mismatch briefly during renewal, so report only a failure that persists.
      // The files are tried again at each poll, because a certificate may only be early.
      if (stamps === this.#lastFailed && (await this.#useValidHalf())) this.#reloaded()
      if (stamps === this.#lastFailed && stamps !== this.#reported) {
        this.#reported = stamps
        const { message, details } = this.#withFile(error as MeshError)
        this.#emit({ kind: 'certificate-refused', key: String(details?.['key'] ?? this.#at), message })
      }
      this.#lastFailed = stamps
      return
    }
    this.#seen = stamps
    this.#reloaded()
  }

  #reloaded(): void {
    this.#warned.clear()
    this.onChange(this.secure)
    this.#emit({ kind: 'certificate-reloaded', key: this.#at })
    this.#closeRevoked()
  }

  #closeRevoked(): void {
    for (const [socket, certificate] of this.#connected) if (this.#isRevoked(socket, certificate)) socket.destroy()
  }

  /**
   * Takes the new `ca` and `crl`, or else the new `cert` and `key`, so that a failed renewal delays no revocation and a
   * broken list delays no renewal. Returns whether anything has changed.
   */
  async #useValidHalf(): Promise<boolean> {
    const current = textsOf(this.#secure)
    for (const kept of [
      { cert: current.cert, key: current.key },
      { ca: current.ca, crl: current.crl }
    ]) {
      try {
        const secure = await secureOptions({ ...this.#credentials, ...kept }, this.#at)
        if (isDeepStrictEqual(textsOf(secure), current)) continue
        await this.#use(secure)
        this.#seen = ''
        return true
      } catch {
        // The caller reports why the files are refused.
      }
    }
    return false
  }

  async #use(secure: SecureOptions): Promise<void> {
    // Imported lazily, since most nodes have no revocation list.
    const revocations = secure.crl && new (await import('./revocations.ts')).RevocationLists(secure.crl)
    if (revocations?.flaws.every(Boolean))
      throw credentialError(`${this.#at}.crl`, `${revocations.flaws[0]}. Add the authority's complete revocation list.`)
    const authorities = (revocations ?? this.#shared) === undefined ? [] : authoritiesIn(secure.ca ?? '')
    this.#validity = this.adopt(secure, revocations)
    this.#authorities = authorities
    this.#revocations = revocations
    this.#secure = secure
  }

  /** Adds the file's absolute path to an error about one of the options. */
  #withFile(error: MeshError): MeshError {
    const { message, cause, details = {} } = error
    const file = Object.entries(this.#credentials).find(([name]) => details['key'] === `${this.#at}.${name}`)?.[1]
    if (file === undefined || !looksLikePath(file)) return error
    return new MeshError('ERR_CONFIG', `${message} (${resolve(file)})`, { cause, details })
  }

  #isRevoked(socket: TLSSocket, certificate: X509Certificate): boolean {
    // A server may not get the intermediates that its client sent from Node.js, and then knows only those in `ca`.
    const issuers = [...this.#authorities]
    for (let sent = certificate.issuerCertificate; sent !== undefined; sent = sent.issuerCertificate) issuers.push(sent)
    const revokes: RevocationCheck = (one) =>
      this.#revocations?.has(one) === true || this.#shared?.revokes(one) === true
    if (!isChainRevoked(certificate, issuers, revokes)) return false
    const peer = `${socket.remoteAddress}:${socket.remotePort}`
    this.#emit({ kind: 'certificate-revoked', key: this.#at, peer, serial: certificate.serialNumber })
    return true
  }

  #warn(): void {
    const now = this.#clock.now()
    for (const [key, { from, until }] of this.periods) {
      // Certificate authorities advise renewal when a third of the lifetime remains.
      if (!(until - now < (until - from) / 3)) continue
      if (now - (this.#warned.get(key) ?? Number.NEGATIVE_INFINITY) < DAY_MS) continue
      this.#warned.set(key, now)
      this.#emit({ kind: 'certificate-expiring', key, until })
    }
  }

  async #stamps(): Promise<string> {
    const files = Object.values(this.#credentials).filter((text) => text !== undefined && !text.includes('-----BEGIN '))
    return (await Promise.all(files.map(stampOf))).join()
  }
}

/** A fingerprint that changes with the file's content, permissions or symlink target. `'none'` if it is missing. */
export function stampOf(file: string): Promise<string> {
  return stat(file).then(
    ({ ino, ctimeMs, size }) => `${ino} ${ctimeMs} ${size}`,
    () => 'none'
  )
}

/** Whether the certificate or an authority above it is revoked. `issuers` holds the candidates. */
function isChainRevoked(
  certificate: X509Certificate,
  issuers: readonly X509Certificate[],
  revokes: RevocationCheck
): boolean {
  if (revokes(certificate)) return true
  const parents = issuers.filter((issuer) => certificate.checkIssued(issuer))
  const rest = issuers.filter((issuer) => !parents.includes(issuer))
  return parents.length > 0 && parents.every((parent) => isChainRevoked(parent, rest, revokes))
}

function textsOf({ cert, key, ca, crl }: SecureOptions): Credentials {
  return { cert, key, ca, crl: crl?.join('\n') }
}

/** OpenSSL stops reading a bundle at a malformed certificate, so one must not fail a gateway here. */
function authoritiesIn(ca: string): X509Certificate[] {
  try {
    return certificatesIn(ca)
  } catch {
    return []
  }
}
