import type { X509Certificate } from 'node:crypto'
import { X509Certificate as Parsed, X509Crl } from './x509.ts'

/** Parsed certificate revocation lists (CRLs). */
export class RevocationLists {
  readonly #lists: readonly X509Crl[]

  constructor(lists: readonly string[]) {
    this.#lists = lists.map((list) => new X509Crl(list))
  }

  /** Issue time of the oldest list, in epoch ms. */
  get from(): number {
    return Math.min(...this.#lists.map(({ thisUpdate }) => thisUpdate.getTime()))
  }

  /** Earliest expiry in epoch ms. After it, all certificates of that list's authority are rejected. */
  get until(): number {
    return Math.min(...this.#lists.map(({ nextUpdate }) => nextUpdate?.getTime() ?? Number.POSITIVE_INFINITY))
  }

  /** Fails closed: a certificate that cannot be parsed counts as revoked. */
  has({ raw }: Pick<X509Certificate, 'raw'>): boolean {
    try {
      const certificate = new Parsed(raw)
      return this.#lists.some((list) => list.issuer === certificate.issuer && list.findRevoked(certificate) !== null)
    } catch {
      return true
    }
  }
}
