/** Lists, replays and drops the dead letters that the topics group keeps. */

import { StandaloneDecoder } from '../../../../protocols/envelope/header/standalone.ts'
import { type MeshError, meshErrorOf } from '../../../../protocols/errors.ts'
import type { Call, LettersReply, SettleReply } from '../../../../protocols/replicated-topics/messages.ts'
import type { Clock } from '../../../base/ports.ts'
import { DEFAULT_TIMEOUT_MS, type LeaderClient } from '../../../consensus/paged/leader-client.ts'
import { decodeDeadLetter, type LetterRecord } from '../../../delivery/sender/dead-letters/dead-letter-record.ts'
import type { LetterQuery, ReplicatedLetters } from '../../../delivery/sender/dead-letters/dead-letters.ts'
import type { Membership } from '../../../membership/types.ts'
import { LAST_CALLS_MS } from './topic-client.ts'

export interface LetterClientComponents {
  readonly clock: Clock
  readonly membership: Pick<Membership, 'crowded'>
  readonly leader: LeaderClient<Call>
  readonly led: ReplicatedLetters['led']
}

/** The diagnoses under which a topics group may exist, although none of its members is known. */
const UNREACHABLE: readonly unknown[] = ['no-quorum', 'conflict', 'replaced']

export class LetterClient implements ReplicatedLetters {
  readonly led: ReplicatedLetters['led']
  readonly #c: LetterClientComponents

  constructor(components: LetterClientComponents) {
    this.#c = components
    this.led = components.led
  }

  async *list({ agent: queue, id }: LetterQuery, isPatient: boolean): AsyncGenerator<LetterRecord> {
    const { leader, membership } = this.#c
    const hasNoGroup = (): boolean =>
      !leader.hasTarget && !UNREACHABLE.includes(leader.unavailable().details?.['reason'])
    // In a large mesh, the node must search for the group before it knows that there is none.
    if (hasNoGroup() && !membership.crowded) return
    const decoder = new StandaloneDecoder()
    // Later letters are left out, or a loop that replays letters which fail again would never end.
    for (let after = 0, last = Number.POSITIVE_INFINITY; after < last; ) {
      const timeout = isPatient || after > 0 ? DEFAULT_TIMEOUT_MS : LAST_CALLS_MS
      const reply = await this.#call<LettersReply>({ op: 'letters', after, queue, id }, timeout).catch(
        (error: MeshError): LettersReply => {
          if (after > 0 || !hasNoGroup()) throw error
          return { letters: [], last: 0 }
        }
      )
      last = Math.min(last, reply.letters.length > 0 ? reply.last : 0)
      for (const bytes of reply.letters) {
        const { head } = decodeDeadLetter(bytes, decoder)
        after = head.number
        if (after <= last) yield { head, bytes }
      }
    }
  }

  async settle(letter: number, replay: boolean): Promise<boolean> {
    let isRepeated = false
    const call = { op: 'settle', letter, replay } as const
    const { found, replayed, refusal } = await this.#call<SettleReply>(
      call,
      DEFAULT_TIMEOUT_MS,
      () => (isRepeated = true)
    )
    if (refusal) throw meshErrorOf(refusal.code, refusal.message)
    // An attempt whose reply was lost may have removed the letter.
    return found || (isRepeated && replayed === replay)
  }

  /** The timeout ends only the retries, so a large reply may take longer. */
  #call<Reply>(call: Call, timeout: number, repeated?: () => void): Promise<Reply> {
    const { clock, leader } = this.#c
    const end = clock.monotonic() + timeout
    return leader.call(call, { isWanted: () => clock.monotonic() < end, repeated })
  }
}
