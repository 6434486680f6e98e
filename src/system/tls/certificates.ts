/** Reloads TLS credentials when their files change, warns before expiry, and disconnects revoked peers. */

import { X509Certificate } from 'node:crypto'
import { stat } from 'node:fs/promises'
import type { TLSSocket } from 'node:tls'
import type { MeshError } from '../../../protocols/errors.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import { type Credentials, type SecureOptions, secureOptions } from './credentials.ts'
import type { RevocationLists } from './revocations.ts'

/** `key` is the configuration path of the certificate or revocation list. */
export type CertificateEvent =
  /** The files changed, and new connections use the new credentials. */
  | { kind: 'certificate-reloaded'; key: string }
  /** The changed files are invalid. The previous credentials stay in use. */
  | { kind: 'certificate-refused'; key: string; message: string }
  /** Less than a third of the validity period remains. `until` is the expiry in epoch ms. Emitted daily. */
  | { kind: 'certificate-expiring'; key: string; until: number }
  /** A peer was disconnected or rejected because its certificate is revoked. */
  | { kind: 'certificate-revoked'; key: string; peer: string; serial: string }

const POLL_MS = 1_000
const DAY_MS = 86_400_000

export class TlsCertificates {
  /** Called after a reload, with the options for new connections. */
  onChange: (secure: SecureOptions) => void = () => {}
  readonly #credentials: Credentials
  readonly #at: string
  readonly #clock: Clock
  readonly #emit: (event: CertificateEvent) => void
  /** Used only with a revocation list. The certificate is kept because Node.js returns it to a client only once. */
  readonly #connected = new Map<TLSSocket, X509Certificate>()
  #secure: SecureOptions = {}
  #revocations: RevocationLists | undefined
  /** Fingerprints of the files last handled, and of the files that last failed to load. */
  #seen = ''
  #lastFailed = ''
  #warned = Number.NEGATIVE_INFINITY
  #timer: Timer | undefined
  #stopped = false

  constructor(credentials: Credentials, at: string, clock: Clock, emit: (event: CertificateEvent) => void) {
    this.#credentials = credentials
    this.#at = at
    this.#clock = clock
    this.#emit = emit
  }

  /** The current TLS options. */
  get secure(): SecureOptions {
    return this.#secure
  }

  /** Loads the files and polls them until `stop`. Rejects with `ERR_CONFIG`. */
  async start(): Promise<void> {
    this.#seen = await this.#stamps()
    await this.#read()
    // Expiry warnings wait for the first poll, so that listeners can attach.
    this.#schedulePoll()
  }

  /**
   * Call after each handshake, so that a later revocation closes the socket. Returns false if the peer was revoked
   * during the handshake; the caller must then close the socket.
   */
  admit(socket: TLSSocket): boolean {
    const certificate = this.#revocations && socket.getPeerX509Certificate()
    if (certificate === undefined) return true
    if (this.#isRevoked(socket, certificate)) return false
    this.#connected.set(socket, certificate)
    socket.once('close', () => this.#connected.delete(socket))
    return true
  }

  stop(): void {
    this.#stopped = true
    this.#timer?.cancel()
  }

  #schedulePoll(): void {
    if (!this.#stopped)
      this.#timer = this.#clock.after(POLL_MS, () => void this.#poll().finally(() => this.#schedulePoll()))
  }

  async #poll(): Promise<void> {
    this.#warn()
    const stamps = await this.#stamps()
    if (stamps === this.#seen) return
    try {
      await this.#read()
    } catch (error) {
      // The certificate and key mismatch briefly during renewal, so report only a failure that persists.
      if (stamps === this.#lastFailed) {
        this.#seen = stamps
        const { message, details } = error as MeshError
        this.#emit({ kind: 'certificate-refused', key: String(details?.['key'] ?? this.#at), message })
      }
      this.#lastFailed = stamps
      return
    }
    this.#seen = stamps
    this.#warned = Number.NEGATIVE_INFINITY
    this.onChange(this.#secure)
    this.#emit({ kind: 'certificate-reloaded', key: this.#at })
    for (const [socket, certificate] of this.#connected) if (this.#isRevoked(socket, certificate)) socket.destroy()
  }

  async #read(): Promise<void> {
    const secure = await secureOptions(this.#credentials, this.#at)
    // Imported lazily, since most nodes have no revocation list.
    this.#revocations = secure.crl && new (await import('./revocations.ts')).RevocationLists(secure.crl)
    this.#secure = secure
  }

  #isRevoked(socket: TLSSocket, certificate: X509Certificate): boolean {
    if (this.#revocations?.has(certificate) !== true) return false
    const peer = `${socket.remoteAddress}:${socket.remotePort}`
    this.#emit({ kind: 'certificate-revoked', key: this.#at, peer, serial: certificate.serialNumber })
    return true
  }

  #warn(): void {
    const now = this.#clock.now()
    if (now - this.#warned < DAY_MS) return
    this.#warned = now
    const { cert } = this.#secure
    if (cert !== undefined) {
      const { validFromDate, validToDate } = new X509Certificate(cert)
      this.#warnOf('cert', validFromDate.getTime(), validToDate.getTime())
    }
    if (this.#revocations !== undefined) this.#warnOf('crl', this.#revocations.from, this.#revocations.until)
  }

  #warnOf(name: string, from: number, until: number): void {
    // Certificate authorities advise renewal when a third of the lifetime remains.
    if (until - this.#clock.now() < (until - from) / 3) {
      this.#emit({ kind: 'certificate-expiring', key: `${this.#at}.${name}`, until })
    }
  }

  /** A fingerprint that changes with the files' content, permissions or symlink targets. */
  async #stamps(): Promise<string> {
    const files = Object.values(this.#credentials).filter((text) => text !== undefined && !text.includes('-----BEGIN '))
    const stamps = files.map((file) =>
      stat(file).then(
        ({ ino, ctimeMs, size }) => `${ino} ${ctimeMs} ${size}`,
        () => 'none'
      )
    )
    return (await Promise.all(stamps)).join()
  }
}
