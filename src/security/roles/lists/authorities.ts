/** The authorities whose revocation lists a node accepts: those in `ca`, and the intermediates below them. */

import { X509Certificate } from 'node:crypto'
import { MAX_CHAIN_BYTES, MAX_CHAIN_LENGTH } from '../../../../protocols/roles/constants.ts'
import type { Chain } from '../../../../protocols/roles/messages.ts'
import { type AuthorityPath, isIssuedBy, type RevocationCheck } from '../../../system/tls/trust-store.ts'

const MAX_INTERMEDIATES = 128

/** A list revokes only what its signer has issued, so an intermediate's dates and constraints do not matter here. */
export class Authorities {
  anchors: readonly X509Certificate[] = []
  readonly #revokes: RevocationCheck
  /** Issuers come first. */
  #intermediates: AuthorityPath[] = []

  constructor(revokes: RevocationCheck) {
    this.#revokes = revokes
  }

  get all(): AuthorityPath[] {
    const unrevoked = this.#intermediates.filter((path) => !path.some(this.#revokes))
    return [...this.anchors.map((anchor): AuthorityPath => [anchor]), ...unrevoked]
  }

  /** Replaces the anchors, and keeps the intermediates that still lead to one. */
  reset(anchors: readonly X509Certificate[]): void {
    const former = [...this.anchors, ...this.#intermediates.map(([one]) => one)]
    this.anchors = anchors
    this.#intermediates = []
    for (const { raw } of former) this.#learn(raw)
  }

  /** Takes the intermediates from a chain that anyone may have made up. Returns whether one was new. */
  learn(chain: Chain): boolean {
    return chain.toReversed().filter((der) => this.#learn(der)).length > 0
  }

  /** The authorities with the name and key of a certificate, so that a renewed authority keeps its lists. */
  matching(der: Uint8Array | X509Certificate): AuthorityPath[] {
    try {
      const { subject, publicKey } = der instanceof X509Certificate ? der : new X509Certificate(der)
      return this.all.filter(([one]) => one.subject === subject && one.publicKey.equals(publicKey))
    } catch {
      return []
    }
  }

  #learn(der: Uint8Array): boolean {
    const isSame = ({ raw }: X509Certificate): boolean => raw.equals(der)
    if (this.anchors.some(isSame) || this.#intermediates.some(([one]) => isSame(one))) return false
    try {
      const certificate = new X509Certificate(der)
      // Anyone can encode a certificate in other ways that keep its signature valid.
      const isCopy = this.matching(certificate).some(([one]) => one.serialNumber === certificate.serialNumber)
      const issuer = !isCopy && certificate.ca && this.all.find(([one]) => isIssuedBy(certificate, one))
      if (!issuer || issuer.length >= MAX_CHAIN_LENGTH) return false
      if (issuer.reduce((sum, { raw }) => sum + raw.length, der.length) > MAX_CHAIN_BYTES) return false
      this.#intermediates = [...this.#intermediates.slice(1 - MAX_INTERMEDIATES), [certificate, ...issuer]]
      return true
    } catch {
      return false
    }
  }
}
