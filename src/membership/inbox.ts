/** Verifies the signed records in incoming membership messages before the state machine sees them. */

import { MeshError } from '../../protocols/errors.ts'
import { KIND, NEW_RECORDS_PER_MEMBER, OWN_RECORDS } from '../../protocols/overlay/constants.ts'
import type { Delta, OverlayMessage, SignedRecord } from '../../protocols/overlay/messages.ts'
import { type Verify, verifySignedRecord } from '../../protocols/overlay/record.ts'
import type { Clock, Host } from '../base/ports.ts'
import type { Link } from '../links/types.ts'
import { PeerQuota } from '../network/core/peer-quota.ts'
import type { MembershipMachine } from './core/machine.ts'
import { isLive } from './core/view/claim.ts'

/** Bytes of one peer's frames that may wait for signatures to be verified. */
const MAX_WAITING_BYTES = 4 * 2 ** 20

interface Waiting {
  link: Link
  message: OverlayMessage
  bytes: number
}

/**
 * Preserves each peer's message order. Verification is asynchronous, so messages queue behind a delta. Only probes,
 * which need no ordering, bypass the queue.
 */
export class MembershipInbox {
  readonly #machine: MembershipMachine
  readonly #verify: Verify
  readonly #take: (from: string, message: OverlayMessage) => void
  readonly #queues = new Map<string, { waiting: Waiting[]; bytes: number }>()

  readonly #host: Pick<Host, 'admits'>
  readonly #clock: Clock
  readonly #introduced: PeerQuota
  readonly #ownRecords: PeerQuota

  /** `members` is the view's capacity. */
  constructor(
    machine: MembershipMachine,
    clock: Clock,
    members: number,
    verify: Verify,
    take: (from: string, message: OverlayMessage) => void,
    host: Pick<Host, 'admits'> = {}
  ) {
    this.#host = host
    this.#machine = machine
    this.#clock = clock
    const burst = NEW_RECORDS_PER_MEMBER * members
    this.#introduced = new PeerQuota({ burst, perSecond: burst / 60 }, clock.monotonic())
    this.#ownRecords = new PeerQuota(OWN_RECORDS, clock.monotonic())
    this.#verify = verify
    this.#take = take
  }

  /** Throws `ERR_LIMIT` if the peer sends records faster than they can be verified. */
  push(link: Link, message: OverlayMessage, bytes: number): void {
    const queue = this.#queues.get(link.peer)
    if (queue === undefined && (message.kind !== 'delta' || this.#unverified(message).length === 0)) {
      this.#finish(link, message, bytes)
      return
    }
    if (isProbe(message)) {
      this.#finish(link, message, bytes)
      return
    }
    if (queue === undefined) {
      const fresh = { waiting: [{ link, message, bytes }], bytes }
      this.#queues.set(link.peer, fresh)
      void this.#drain(link.peer, fresh)
      return
    }
    if (queue.bytes + bytes > MAX_WAITING_BYTES)
      throw new MeshError('ERR_LIMIT', 'The peer sent membership records faster than they can be verified.')
    queue.bytes += bytes
    queue.waiting.push({ link, message, bytes })
  }

  async #drain(peer: string, queue: { waiting: Waiting[]; bytes: number }): Promise<void> {
    for (let next = queue.waiting.shift(); next !== undefined; next = queue.waiting.shift()) {
      const { link, message, bytes } = next
      queue.bytes -= bytes
      try {
        if (message.kind === 'delta') await this.#verifyAll(peer, message)
        const { admits } = this.#host
        const admitted = message.kind === 'delta' && admits ? await this.#admitted(peer, message, admits) : message
        this.#finish(link, admitted, bytes)
      } catch (error) {
        link.abort(error instanceof Error ? error : new MeshError('ERR_UNTRUSTED', String(error)))
      }
    }
    this.#queues.delete(peer)
  }

  async #verifyAll(peer: string, delta: Delta): Promise<void> {
    const unverified = this.#unverified(delta)
    const now = this.#clock.monotonic()
    const own = unverified.filter(({ record }) => record.peer === peer).length
    if (!this.#ownRecords.take(peer, own, now) || !this.#introduced.take(peer, unverified.length - own, now)) {
      throw new MeshError('ERR_LIMIT', `Peer ${peer} exceeded the rate limit for introducing new members.`)
    }
    await Promise.all(unverified.map((record) => verifySignedRecord(record.blob, this.#verify)))
  }

  /** Fetches the roles of new members before their entries are judged, and leaves out those that are not admitted. */
  async #admitted(from: string, delta: Delta, admits: NonNullable<Host['admits']>): Promise<Delta> {
    const verdicts = await Promise.all(
      delta.items.map(
        ({ peer, record, state }) =>
          record === undefined || !isLive(state) || this.#machine.holds(record.record) || admits(peer, from)
      )
    )
    return { ...delta, items: delta.items.filter((_, i) => verdicts[i]) }
  }

  #unverified(delta: Delta): SignedRecord[] {
    this.#machine.dropSurplus(delta)
    return delta.items.flatMap(({ record }) =>
      record === undefined || this.#machine.holds(record.record) ? [] : [record]
    )
  }

  #finish(link: Link, message: OverlayMessage, bytes: number): void {
    if (isCounted(message)) link.consumed(bytes)
    this.#take(link.peer, message)
  }
}

/** Frame kinds that can be large and therefore consume link credit. */
export const COUNTED_KINDS: ReadonlySet<number> = new Set([KIND.digest, KIND.buckets, KIND.delta])

export function isCounted({ kind }: OverlayMessage): boolean {
  return COUNTED_KINDS.has(KIND[kind])
}

function isProbe({ kind }: OverlayMessage): boolean {
  return (
    kind === 'ping' || kind === 'pong' || kind === 'pingRequest' || kind === 'pingResponse' || kind === 'busyResponse'
  )
}
