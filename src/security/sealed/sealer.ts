/** Signs and encrypts publications and rumours, which other hosts store and forward. */

import { DataCode } from '../../../protocols/envelope/header/outgoing.ts'
import { signingInput } from '../../../protocols/proof/codec.ts'
import { leafOfMessage, leafText } from '../../../protocols/proof/leaf.ts'
import { branchIn, levelsOf } from '../../../protocols/proof/tree.ts'
import { MAX_SIGNED } from '../../../protocols/sealed/constants.ts'
import type { GroupSeal, Protection as Protected } from '../../../protocols/sealed/messages.ts'
import { contextOf, encodeProtection, nonceOf } from '../../../protocols/sealed/protection.ts'
import { Protection } from '../../../protocols/secure-channel/constants.ts'
import type { Clock } from '../../base/ports.ts'
import { unpooled } from '../../base/unpooled.ts'
import type { Draft } from '../../messaging/outgoing/message-builder.ts'
import type { PublicationKeys } from '../keys/types.ts'
import { encrypt } from './aead.ts'
import type { GroupSecrets } from './group-secrets.ts'

export interface SealerComponents {
  readonly self: string
  readonly clock: Pick<Clock, 'now' | 'endOfIteration'>
  readonly keys: Pick<PublicationKeys, 'own' | 'archive' | 'stored'>
  readonly secrets: Pick<GroupSecrets, 'next'>
}

/** An agent's messages from one event loop iteration. */
interface PendingBatch {
  /** Wall-clock ms. */
  readonly time: number
  readonly unsigned: { readonly draft: Draft; readonly seal: GroupSeal | undefined; readonly outlivesHost: boolean }[]
  readonly left: PromiseWithResolvers<void>
}

const EMPTY = new Uint8Array(0)

/** Whether readers need a group key for these `Protection` flags. A signature already authenticates the sender. */
export function needsGroupKey(protection: number): boolean {
  return (protection & Protection.encrypted) !== 0 || protection === Protection.authenticated
}

/** Up to 64 messages from one event loop iteration share a signature over their Merkle root. */
export class Sealer {
  readonly #components: SealerComponents
  readonly #batches = new Map<string, PendingBatch>()

  constructor(components: SealerComponents) {
    this.#components = components
  }

  /** True if no message is waiting for a signature. */
  get idle(): boolean {
    return this.#batches.size === 0
  }

  /** Resolves when the signing keys are on disk. A stored message whose key is lost in a crash cannot be verified. */
  keysStored(): Promise<void> {
    return this.#components.keys.stored()
  }

  /**
   * Applies the `Protection` flags. Resolves when the draft can be sent, or returns undefined if it can be sent now. To
   * preserve order, unsigned messages wait behind the agent's pending signatures. If the message `outlivesHost`, a signature
   * comes with its certificate.
   */
  protect(
    agent: string,
    topic: string,
    draft: Draft,
    protection: number,
    outlivesHost = false
  ): Promise<void> | undefined {
    const pending = this.#batches.get(agent)
    if (protection === 0) return pending?.left.promise
    const [isSigned, isEncrypted] = [(protection & Protection.signed) !== 0, (protection & Protection.encrypted) !== 0]
    // A key that is created on first use must not be younger than the message.
    if (isSigned && pending === undefined) this.#components.keys.own(agent)
    const time = pending?.time ?? Math.floor(this.#components.clock.now())
    const seal = needsGroupKey(protection) ? this.#seal(agent, topic, draft, time, isEncrypted) : undefined
    if (!isSigned) {
      attachProof(draft, { time, signature: undefined, seal })
      return pending?.left.promise
    }
    const { unsigned, left } = pending ?? this.#begin(agent, time)
    unsigned.push({ draft, seal, outlivesHost })
    return left.promise
  }

  #seal(agent: string, topic: string, draft: Draft, time: number, isEncrypted: boolean): GroupSeal {
    const { id, number, key } = this.#components.secrets.next({ agent, topic })
    const { code, data } = draft
    if (isEncrypted) draft.data = EMPTY
    const sealed = encrypt(key, nonceOf(time, number), isEncrypted ? data : EMPTY, leafOfMessage(draft))
    if (!isEncrypted) return { id, number, code, tag: sealed }
    draft.data = sealed
    draft.code = DataCode.bytes
    return { id, number, code, tag: undefined }
  }

  #begin(agent: string, time: number): PendingBatch {
    const pending: PendingBatch = { time, unsigned: [], left: Promise.withResolvers() }
    this.#batches.set(agent, pending)
    this.#components.clock.endOfIteration(() => {
      this.#batches.delete(agent)
      try {
        for (let from = 0; from < pending.unsigned.length; from += MAX_SIGNED) this.#sign(agent, pending, from)
        pending.left.resolve()
      } catch (error) {
        pending.left.reject(error)
      }
    })
    return pending
  }

  #sign(agent: string, { time, unsigned }: PendingBatch, from: number): void {
    const batch = unsigned.slice(from, from + MAX_SIGNED)
    const leaves = Buffer.from(batch.map(({ draft }) => leafText(draft)).join(''), 'latin1')
    const levels = levelsOf(leaves)
    const own = this.#components.keys.own(agent)
    this.#components.keys.archive(own.certificate)
    const signature = own.sign(signingInput(levels.at(-1)!, contextOf(this.#components.self, agent, time)))
    for (const [index, { draft, seal, outlivesHost }] of batch.entries()) {
      const signed = { key: own.certificate.id, signature, size: batch.length, index, branch: branchIn(levels, index) }
      attachProof(draft, { time, signature: signed, seal }, outlivesHost ? own.certificate.blob : undefined)
    }
  }
}

function attachProof(draft: Draft, protection: Protected, certificate?: Uint8Array): void {
  // Receipts keep the proof, and must not pin the encoder's shared buffer.
  const proof = unpooled(encodeProtection(protection))
  draft.extra = { ...draft.extra, security: certificate === undefined ? { proof } : { proof, certificate } }
}
