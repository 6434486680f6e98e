/** Creates and verifies the proofs that bind a certificate to a peer ID. */

import { createHash, type KeyObject } from 'node:crypto'
import { chainInput, proofInput } from '../../../protocols/roles/codec.ts'
import { MAX_KNOWN_CHAINS } from '../../../protocols/roles/constants.ts'
import type { Chain, RoleProof } from '../../../protocols/roles/messages.ts'
import { BoundedMap } from '../../base/core/collections/bounded-map.ts'
import type { AdmissionRefusal } from '../../base/ports.ts'
import { signWith, verifyWith } from '../../system/tls/signatures.ts'
import type { ChainProblem, TrustedChain, TrustStore, Validity } from '../../system/tls/trust-store.ts'
import { canBeRole } from '../authorization/core/names.ts'
import { type HostKey, isSignedBy } from '../keys/host-key.ts'
import type { Grant } from './core/role-table.ts'

const MAX_CACHED_CHAINS = 1_024

/** A grant with the evidence that lets other nodes verify it. */
export interface ProvenGrant extends Grant {
  readonly proof: RoleProof
  readonly chain: Chain
}

export function chainIdOf(chain: Chain): Uint8Array {
  return createHash('sha256').update(chainInput(chain)).digest()
}

/** A chain's id as a map key. */
export function chainKey(id: Uint8Array): string {
  return Buffer.from(id).toString('base64')
}

export function createProof(peer: string, host: HostKey, chain: Chain, key: KeyObject, issued: number): RoleProof {
  const claim = { peer, chainId: chainIdOf(chain), issued }
  const input = proofInput(claim)
  return { ...claim, certificateSignature: signWith(key, input), peerSignature: host.sign(input) }
}

/** The tolerance applies only to the start, so that a new certificate works at once and none outlives its end. */
export function refusalAt(now: number, { from, until }: Validity, clockSkew: number): AdmissionRefusal | undefined {
  if (until <= now) return { reason: 'expired', detail: `expired at ${new Date(until).toISOString()}` }
  if (from - clockSkew <= now) return undefined
  return { reason: 'premature', detail: `is not valid before ${new Date(from).toISOString()}` }
}

/** Verifies proofs against one set of authorities. Replicas share a chain, so each chain is validated once. */
export class ProofVerifier {
  readonly #trust: TrustStore
  readonly #clockSkew: number
  readonly #chains = new BoundedMap<string, { chain: Chain; result: TrustedChain | ChainProblem }>(MAX_CACHED_CHAINS)

  constructor(trust: TrustStore, clockSkew: number) {
    this.#trust = trust
    this.#clockSkew = clockSkew
  }

  /** The ids of the most recently used chains, which peers need not send. */
  knownChains(): Uint8Array[] {
    return [...this.#chains.keys()].slice(-MAX_KNOWN_CHAINS).map((key) => Buffer.from(key, 'base64'))
  }

  has(chainId: Uint8Array): boolean {
    return this.#chains.has(chainKey(chainId))
  }

  /** Call when the lists have changed. A new list may also end a suspension, so no refusal stays cached. */
  forget(isAffected: (chain: Chain) => boolean): void {
    for (const [key, { chain, result }] of this.#chains)
      if ('reason' in result || isAffected(chain)) this.#chains.delete(key)
  }

  /** `chain` must have the proof's chain id, and can be omitted if it is cached. `known` is the peer's current grant. */
  verify(proof: RoleProof, chain: Chain | undefined, now: number, known?: ProvenGrant): ProvenGrant | AdmissionRefusal {
    const validated = this.#validate(proof.chainId, chain, now)
    if (validated === undefined) return { reason: 'invalid', detail: 'was not sent' }
    const { result } = validated
    if ('reason' in result) return result
    if (known === undefined || !isSameProof(known.proof, proof)) {
      const input = proofInput(proof)
      if (
        !verifyWith(result.key, input, proof.certificateSignature) ||
        !isSignedBy(proof.peer, input, proof.peerSignature)
      )
        return { reason: 'invalid', detail: 'comes without a valid proof that the peer holds its key' }
    }
    const role = canBeRole(result.name) ? result.name : undefined
    const grant = { role, issued: proof.issued, until: result.until, proof, chain: validated.chain }
    return refusalAt(now, result, this.#clockSkew) ?? grant
  }

  #validate(id: Uint8Array, chain: Chain | undefined, now: number) {
    const key = chainKey(id)
    const validated = this.#chains.get(key) ?? (chain && { chain, result: this.#trust.validate(chain, now) })
    // Anyone can make up untrusted chains, and they would evict the others.
    if (validated !== undefined && !('reason' in validated.result && validated.result.reason !== 'revoked'))
      this.#chains.touch(key, validated)
    return validated
  }
}

function isSameProof(a: RoleProof, b: RoleProof): boolean {
  const parts = ['chainId', 'certificateSignature', 'peerSignature'] as const
  return a.peer === b.peer && a.issued === b.issued && parts.every((part) => Buffer.compare(a[part], b[part]) === 0)
}
