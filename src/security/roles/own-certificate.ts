/** Loads the node's own certificate and its trusted authorities, and keeps them current. */

import { createPrivateKey, type X509Certificate } from 'node:crypto'
import { MAX_CHAIN_BYTES, MAX_CHAIN_LENGTH } from '../../../protocols/roles/constants.ts'
import type { AdmissionRefusal, Clock } from '../../base/ports.ts'
import { certificatesIn } from '../../system/pem.ts'
import { type CertificateEvent, TlsCertificates } from '../../system/tls/certificates.ts'
import { credentialError, type SecureOptions } from '../../system/tls/credentials.ts'
import { certifiedName } from '../../system/tls/names.ts'
import type { RevocationLists } from '../../system/tls/revocations.ts'
import { isSupportedKey, SUPPORTED_KEYS } from '../../system/tls/signatures.ts'
import { type RevocationCheck, TrustStore, type Validity, validityOf } from '../../system/tls/trust-store.ts'
import { canBeRole } from '../authorization/core/names.ts'
import type { HostKey } from '../keys/host-key.ts'
import { chainIdOf, createProof, type ProvenGrant, refusalAt } from './proofs.ts'
import type { CertificateOptions, RoleEvent, SuppliedCredentials } from './types.ts'

/** What each lapse means for a host that joined by ticket. */
const HOST_LAPSES: Readonly<Partial<Record<AdmissionRefusal['reason'], string>>> = {
  revoked: 'this host was removed from the mesh; start it with a new ticket to join again',
  expired: 'it renews once the issuer can be reached and the clocks agree',
  premature: "the host has no role until then; check its clock and the issuer's"
}

/** The content of `ca` and `crl`. */
export interface Trust {
  readonly store: TrustStore
  readonly anchors: readonly X509Certificate[]
  /** In DER. */
  readonly lists: readonly Uint8Array[]
}

export interface OwnCertificateComponents {
  readonly self: string
  readonly identity: HostKey
  readonly clock: Clock
  readonly clockSkew: number
  readonly revokes: RevocationCheck
  emit(event: CertificateEvent | RoleEvent): void
}

export class OwnCertificate {
  /** Called after a reload, and when the certificate lapses or becomes valid. */
  onChange: () => void = () => {}
  /** The current proof. It is shown even if it has lapsed, so that peers can say why they refuse it. */
  grant: ProvenGrant | undefined
  /** Undefined without `ca`. Replaced whenever `ca` or `crl` changes. */
  trust: Trust | undefined
  /** Why the node has no role. */
  lapse: AdmissionRefusal | undefined
  readonly #components: OwnCertificateComponents
  /** Whether the credentials come from `use`. */
  readonly #isSupplied: boolean
  #source: TlsCertificates | undefined
  /** The text of the authorities and revocation lists in use. */
  #trusted = ''
  #validity: Validity | undefined
  #isStopped = false

  constructor(options: CertificateOptions | undefined, components: OwnCertificateComponents) {
    this.#components = components
    this.#isSupplied = options === undefined
    this.#source = options && this.#sourceOf(options)
  }

  get role(): string | undefined {
    return this.lapse === undefined ? this.grant?.role : undefined
  }

  get periods(): TlsCertificates['periods'] {
    return this.#source?.periods ?? []
  }

  get #at(): string {
    return this.#isSupplied ? 'host' : 'security.certificate'
  }

  /** Rejects with `ERR_CONFIG` if peers with the same files would refuse the certificate. */
  async start(): Promise<void> {
    if (!this.#isSupplied) await this.#source!.start()
  }

  /** Rejects with `ERR_CONFIG` for unusable credentials, and then keeps the former ones. */
  async use(credentials: SuppliedCredentials): Promise<void> {
    const source = this.#sourceOf(credentials)
    await source.start()
    this.#source?.stop()
    this.#source = source
    if (this.#isStopped) source.stop()
    else this.onChange()
  }

  stop(): void {
    this.#isStopped = true
    this.#source?.stop()
  }

  /** Compares the validity period with the clock. */
  tick(now: number): void {
    if (this.#validity === undefined || this.lapse?.reason === 'revoked') return
    const refusal = refusalAt(now, this.#validity, this.#components.clockSkew)
    // A clock that is set back does not take a role away.
    if (refusal?.reason !== 'premature' && this.#setLapse(refusal)) this.onChange()
  }

  /** Call when `revokes` has changed. */
  recheck(now: number): void {
    const checked = this.grant && this.trust?.store.validate(this.grant.chain, now)
    if (checked === undefined) return
    const refusal = 'reason' in checked ? checked : refusalAt(now, checked, this.#components.clockSkew)
    if (this.#setLapse(refusal)) this.onChange()
  }

  #sourceOf({ cert, key, ca, crl }: CertificateOptions): TlsCertificates {
    const source = new TlsCertificates({ cert, key, ca, crl }, this.#at, this.#components.clock, this.#components.emit)
    source.adopt = (secure, revocations) => this.#adopt(secure, revocations)
    source.onChange = () => this.onChange()
    return source
  }

  #adopt({ cert, key, ca, crl }: SecureOptions, revocations: RevocationLists | undefined): Validity {
    const { self, identity, clock, clockSkew, revokes } = this.#components
    const now = clock.now()
    const certificates = parse(cert!, `${this.#at}.cert`)
    const chain = certificates.map(({ raw }) => raw)
    const name = nameOf(certificates, this.#at)
    const anchors = ca === undefined ? [] : parse(ca, `${this.#at}.ca`)
    const store = ca === undefined ? undefined : new TrustStore(anchors, revocations, revokes)
    const checked = store?.validate(chain, now) ?? validityOf(certificates)
    const refusal = 'reason' in checked ? checked : refusalAt(now, checked, clockSkew)
    const isRenewed = this.grant === undefined || Buffer.compare(chainIdOf(chain), this.grant.proof.chainId) !== 0
    if (refusal !== undefined && !this.#tolerates(refusal, isRenewed))
      throw credentialError(`${this.#at}.cert`, refusal.detail)

    const validity = 'reason' in checked ? validityOf(certificates) : checked
    const issued = Math.max(Math.floor(now), (this.grant?.issued ?? 0) + 1)
    const proof = isRenewed ? createProof(self, identity, chain, createPrivateKey(key!), issued) : this.grant!.proof
    this.grant = { role: canBeRole(name) ? name : undefined, issued: proof.issued, until: validity.until, proof, chain }
    const trusted = `${ca}${crl}`
    if (trusted !== this.#trusted) this.trust = store && { store, anchors, lists: revocations?.ders ?? [] }
    this.#trusted = trusted
    this.#validity = validity
    this.#setLapse(refusal)
    return validity
  }

  /** New lists must take effect even if they revoke this node, or if its unchanged certificate has expired. */
  #tolerates({ reason }: AdmissionRefusal, isRenewed: boolean): boolean {
    return this.#isSupplied ? reason in HOST_LAPSES : !isRenewed && (reason === 'revoked' || reason === 'expired')
  }

  /** Returns whether anything has changed. */
  #setLapse(refusal: AdmissionRefusal | undefined): boolean {
    if (refusal?.reason === this.lapse?.reason) return false
    this.lapse = refusal
    if (refusal === undefined) return true
    const { reason, detail } = refusal
    const key = `${this.#at}.cert`
    const message = this.#isSupplied
      ? `This host's certificate ${detail}: ${HOST_LAPSES[reason]}.`
      : `${key} ${detail}. This node has no role, and peers refuse it, until the certificate is replaced.`
    this.#components.emit({ kind: 'certificate-invalid', key, reason, message })
    return true
  }
}

function parse(pem: string, option: string): X509Certificate[] {
  try {
    const certificates = certificatesIn(pem)
    if (certificates.length > 0) return certificates
  } catch {
    // Reported below.
  }
  throw credentialError(option, 'is not a list of PEM certificates')
}

/** Also checks what peers need in order to read the chain. */
function nameOf(chain: readonly X509Certificate[], at: string): string {
  if (chain.length > MAX_CHAIN_LENGTH || chain.reduce((sum, { raw }) => sum + raw.length, 0) > MAX_CHAIN_BYTES)
    throw credentialError(`${at}.cert`, `has more than ${MAX_CHAIN_LENGTH} certificates or ${MAX_CHAIN_BYTES} bytes`)
  if (!isSupportedKey(chain[0]!.publicKey)) throw credentialError(`${at}.key`, `is not ${SUPPORTED_KEYS}`)
  const name = certifiedName(chain[0]!)
  if (name === undefined)
    throw credentialError(`${at}.cert`, 'has no subject alternative name, such as a DNS name or URI')
  return name
}
