/**
 * When the position of a queue group expires with a backlog, the table keeps a record of that, and the group's next member
 * gets a gap. The record is a consumer without members or queue. Its start is that of the backlog, and its name the size.
 */

import type { Gap, Section } from '../../../../protocols/replicated-topics/messages.ts'
import { type Consumer, finishedOf } from '../core/topic-table.ts'
import type { Term } from './types.ts'

const KEY_START = '["expired",'
/** A group that gains a member later than this counts as a new group. */
const EXPIRY_MS = 24 * 3_600_000

export function isExpiredBacklog({ key }: Consumer): boolean {
  return key.startsWith(KEY_START)
}

function keyOf(queue: string): string {
  return JSON.stringify(['expired', queue])
}

export class ExpiredBacklogs {
  readonly #term: Term
  /** The member that each record was last reported to. */
  readonly #told = new WeakMap<Consumer, string>()

  constructor(term: Term) {
    this.#term = term
  }

  /** The sections that record the backlog. An earlier record of the group keeps its start and size. */
  record(position: Consumer, messages: number): Section[] {
    const names = { consumer: keyOf(position.queue), member: 'expiring' }
    const fields = { name: String(messages), pattern: position.pattern, queue: '', durable: false }
    return [
      { kind: 'attach', ...names, ...fields, after: finishedOf(position) },
      { kind: 'detach', ...names, forget: false }
    ]
  }

  /**
   * Returns the gap for a member's first `pull`. Its next one shows that the reply has arrived, and deletes the record. So
   * does a member that was only cut off, because its cursor gives the new position the backlog again.
   */
  gapFor(member: string, isFirstPull: boolean, { queue, pattern, start }: Consumer): Gap | undefined {
    const record = this.#term.state.table.consumers.get(keyOf(queue))
    if (record === undefined) return undefined
    if (isFirstPull && start > record.start) {
      this.#told.set(record, member)
      return { reason: 'no-members', messages: Number(record.name) }
    }
    if (this.#told.get(record) === member || (pattern === record.pattern && start <= record.start)) this.#delete(record)
    return undefined
  }

  /** Deletes the record if it is too old. */
  expire(record: Consumer): void {
    const { logTime, extend } = this.#term
    if (logTime() - record.changedAt >= extend(EXPIRY_MS)) this.#delete(record)
  }

  #delete({ key }: Consumer): void {
    this.#term.commit({ kind: 'detach', consumer: key, member: '', forget: true }).catch(() => {})
  }
}
