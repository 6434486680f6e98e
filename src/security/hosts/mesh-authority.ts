/** The certificate authority of a mesh's issuer. It converts between the ledger's records and X.509. */

import { X509Certificate } from 'node:crypto'
import { publicKeyFromRaw } from '@libp2p/crypto/keys'
import { peerIdFromPublicKey } from '@libp2p/peer-id'
import { privateKeyOf } from '../../system/private-key.ts'
import { parseCertificate } from '../../system/tls/der.ts'
import { certifiedName } from '../../system/tls/names.ts'
import { validityOf } from '../../system/tls/trust-store.ts'
import { BACKDATE_MS, certificateFor, revocationList, rootCertificate, type Signer } from '../../system/tls/x509.ts'
import { canBeRole } from '../authorization/core/names.ts'
import { type HostKey, publicKeyOf } from '../keys/host-key.ts'
import { DISKLESS_LIFETIME_MS, type HostRecord, ticketOf } from './core/ledger.ts'

/** A certificate starts this early, which covers a clock that is set to the wrong time zone. */
const LEAD_MS = 86_400_000
/** The end means "no expiry" (RFC 5280 §4.1.2.5). */
const FOREVER = { from: Date.UTC(2000, 0), until: Date.UTC(9999, 11, 31, 23, 59, 59) }

/**
 * The key is derived from the node's identity, so the passphrase protects it and every backup has it. Ed25519 signatures
 * are deterministic, so equal records give equal bytes, and nothing that is signed here needs to be stored.
 */
export class MeshAuthority {
  /** The root certificate in PEM. */
  readonly ca: string
  readonly #signer: Signer

  constructor(self: string, identity: HostKey) {
    const key = privateKeyOf('ed25519', identity.secret('phoenix mesh authority 1'))
    this.#signer = { key, certificate: rootCertificate({ subject: self, serial: '01', ...FOREVER }, key) }
    this.ca = this.#signer.certificate.toString()
  }

  certificateOf(host: HostRecord): X509Certificate {
    const from = host.from - Math.min(LEAD_MS, host.until - host.from)
    return certificateFor({ ...host, from, subject: host.name }, [host.role], publicKeyOf(host.peer)!, this.#signer)
  }

  /** Whether peers would read the host's role from its certificate. */
  canCertify(host: HostRecord): boolean {
    try {
      return canBeRole(host.role) && !host.role.includes('*') && certifiedName(this.certificateOf(host)) === host.role
    } catch {
      return false
    }
  }

  /** The inverse of `certificateOf`. Undefined unless this authority has signed the certificate. */
  recordOf(der: Uint8Array, seenAt: number): Omit<HostRecord, 'isReplica'> | undefined {
    const certificate = new X509Certificate(der)
    if (certificate.ca || !certificate.verify(this.#signer.certificate.publicKey)) return undefined
    const { subject, subjectPublicKeyInfo } = parseCertificate(certificate).tbsCertificate
    const { from: notBefore, until } = validityOf([certificate])
    const start = notBefore + BACKDATE_MS
    const from = start + Math.min(LEAD_MS, (until - start) / 2)
    const serial = certificate.serialNumber.toLowerCase()
    return {
      peer: peerIdFromPublicKey(publicKeyFromRaw(new Uint8Array(subjectPublicKeyInfo.subjectPublicKey))).toString(),
      name: subject[0]![0]!.value.toString(),
      role: certifiedName(certificate)!,
      serial,
      ticket: ticketOf(serial),
      hasFolder: until - from > DISKLESS_LIFETIME_MS,
      from,
      until,
      seenAt
    }
  }

  /** The number orders lists by length, and then by time. Entries are only added, so it grows whatever the clock says. */
  listOf(revoked: ReadonlyMap<string, number>): Uint8Array {
    const entries = [...revoked.keys()].sort().map((serial) => ({ serial, at: revoked.get(serial)! }))
    const latest = entries.reduce((time, { at }) => Math.max(time, at), 0)
    return revocationList({ number: (BigInt(entries.length) << 48n) + BigInt(latest), entries }, latest, this.#signer)
  }
}
