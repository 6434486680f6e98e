/** Loads the node's own certificate and its trusted authorities, and keeps them current. */

import { createPrivateKey, type X509Certificate } from 'node:crypto'
import type { MeshError } from '../../../protocols/errors.ts'
import { MAX_CHAIN_BYTES, MAX_CHAIN_LENGTH } from '../../../protocols/roles/constants.ts'
import type { AdmissionRefusal, Clock } from '../../base/ports.ts'
import { certificatesIn } from '../../system/pem.ts'
import { type CertificateEvent, TlsCertificates } from '../../system/tls/certificates.ts'
import { credentialError, type SecureOptions } from '../../system/tls/credentials.ts'
import { certifiedName } from '../../system/tls/names.ts'
import type { RevocationLists } from '../../system/tls/revocations.ts'
import { isSupportedKey, SUPPORTED_KEYS } from '../../system/tls/signatures.ts'
import { TrustStore, type Validity, validityOf } from '../../system/tls/trust-store.ts'
import { canBeRole } from '../authorization/core/names.ts'
import type { HostKey } from '../keys/host-key.ts'
import { chainIdOf, createProof, ProofVerifier, type ProvenGrant, refusalAt } from './proofs.ts'
import type { CertificateOptions, RoleEvent } from './types.ts'

const AT = 'security.certificate'

export interface OwnCertificateComponents {
  readonly self: string
  readonly identity: HostKey
  readonly clock: Clock
  readonly clockSkew: number
  emit(event: CertificateEvent | RoleEvent): void
}

export class OwnCertificate {
  /** Called after a reload, and when the certificate expires. */
  onChange: () => void = () => {}
  /** The current proof. It is shown even if it has lapsed, so that peers can say why they refuse it. */
  grant!: ProvenGrant
  /** Undefined without `ca`. Replaced whenever the authorities or revocation lists change. */
  verifier: ProofVerifier | undefined
  readonly #components: OwnCertificateComponents
  readonly #files: TlsCertificates
  /** The text of the authorities and revocation lists in use. */
  #trusted = ''
  #hasLapsed = false

  constructor({ cert, key, ca, crl }: CertificateOptions, components: OwnCertificateComponents) {
    this.#components = components
    this.#files = new TlsCertificates({ cert, key, ca, crl }, AT, components.clock, components.emit)
    this.#files.adopt = (secure, revocations) => this.#adopt(secure, revocations)
    this.#files.onChange = () => this.onChange()
  }

  get role(): string | undefined {
    return this.#hasLapsed ? undefined : this.grant?.role
  }

  get periods(): TlsCertificates['periods'] {
    return this.#files.periods
  }

  /** Rejects with `ERR_CONFIG` if peers with the same authorities would refuse the certificate. */
  start(): Promise<void> {
    return this.#files.start()
  }

  stop(): void {
    this.#files.stop()
  }

  expire(now: number): void {
    if (this.#hasLapsed || now < this.grant.until) return
    this.#lapse(refusalAt(now, { from: 0, until: this.grant.until }, 0)!)
    this.onChange()
  }

  #adopt({ cert, key, ca, crl }: SecureOptions, revocations: RevocationLists | undefined): Validity {
    const { self, identity, clock, clockSkew } = this.#components
    const now = clock.now()
    const certificates = parse(cert!, 'cert')
    const chain = certificates.map(({ raw }) => raw)
    const name = nameOf(certificates)
    const trust = ca === undefined ? undefined : new TrustStore(parse(ca, 'ca'), revocations)
    const checked = trust?.validate(chain, now) ?? validityOf(certificates)
    const refusal = 'reason' in checked ? checked : refusalAt(now, checked, clockSkew)
    const isRenewed = this.grant === undefined || Buffer.compare(chainIdOf(chain), this.grant.proof.chainId) !== 0
    // New lists must take effect even if they revoke this node, or if its unchanged certificate has expired.
    const isLapse = !isRenewed && (refusal?.reason === 'revoked' || refusal?.reason === 'expired')
    if (refusal !== undefined && !isLapse) throw unusable('cert', refusal.detail)

    const validity = 'reason' in checked ? validityOf(certificates) : checked
    const issued = Math.max(Math.floor(now), (this.grant?.issued ?? 0) + 1)
    const proof = isRenewed ? createProof(self, identity, chain, createPrivateKey(key!), issued) : this.grant.proof
    this.grant = { role: canBeRole(name) ? name : undefined, issued: proof.issued, until: validity.until, proof, chain }
    const trusted = `${ca}${crl}`
    if (trusted !== this.#trusted) this.verifier = trust && new ProofVerifier(trust, clockSkew)
    this.#trusted = trusted
    if (refusal === undefined) this.#hasLapsed = false
    else if (!this.#hasLapsed) this.#lapse(refusal)
    return validity
  }

  #lapse({ reason, detail }: AdmissionRefusal): void {
    this.#hasLapsed = true
    const key = `${AT}.cert`
    const message = `${key} ${detail}. This node has no role, and peers refuse it, until the certificate is replaced.`
    this.#components.emit({ kind: 'certificate-invalid', key, reason, message })
  }
}

function parse(pem: string, option: string): X509Certificate[] {
  try {
    const certificates = certificatesIn(pem)
    if (certificates.length > 0) return certificates
  } catch {
    // Reported below.
  }
  throw unusable(option, 'is not a list of PEM certificates')
}

/** Also checks what peers need in order to read the chain. */
function nameOf(chain: readonly X509Certificate[]): string {
  if (chain.length > MAX_CHAIN_LENGTH || chain.reduce((sum, { raw }) => sum + raw.length, 0) > MAX_CHAIN_BYTES)
    throw unusable('cert', `has more than ${MAX_CHAIN_LENGTH} certificates or ${MAX_CHAIN_BYTES} bytes`)
  if (!isSupportedKey(chain[0]!.publicKey)) throw unusable('key', `is not ${SUPPORTED_KEYS}`)
  const name = certifiedName(chain[0]!)
  if (name === undefined) throw unusable('cert', 'has no subject alternative name, such as a DNS name or URI')
  return name
}

function unusable(option: string, problem: string): MeshError {
  return credentialError(`${AT}.${option}`, problem)
}
