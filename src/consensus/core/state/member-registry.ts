/** Replicated state machine for the control plane's cluster members and agent placements. */

import { MeshError } from '../../../../protocols/errors.ts'
import type { ApplyContext, StateMachine } from './types.ts'
import { fieldsOf, integerOf, listOf, malformed, textOf } from './validation.ts'

/** Applies to members and placements separately. */
const MAX_RECORDS = 65_536

interface Member {
  /** The log index at which it joined. */
  readonly since: number
  readonly info: unknown
}

interface Placement {
  readonly at: string
  /** The log index of the placement. It increases with each move and fences off earlier hosts. */
  readonly since: number
  /** The destination of a move in progress. */
  readonly to?: string
}

/**
 * Commands:
 *
 * - `{ joined: peer, info }` adds a member or updates its info, and returns its original `since`.
 * - `{ left: peer }` returns whether it was a member. Its placements remain until they are reassigned.
 * - `{ place: agent, at }` returns `since`. It fails with `ERR_CONFLICT` if the agent is at another peer, unless that
 *   peer is missing from a non-empty member list.
 * - `{ moving: agent, from, to }` starts or redirects a move, or cancels it if `to` equals `from`. It returns `since`.
 * - `{ move: agent, from, to }` completes a move and returns the new `since`. Both move commands fail with
 *   `ERR_CONFLICT` unless the agent is at `from`.
 * - `{ remove: agent, from }` returns whether the agent was there.
 *
 * The queries `{ member: peer }` and `{ placement: agent }` return one record. `{ members: true }` and
 * `{ placements: true }` return `[name, record]` pairs sorted by name.
 */
export class MemberRegistry implements StateMachine {
  #members = new Map<string, Member>()
  #placements = new Map<string, Placement>()

  apply(command: unknown, { index }: ApplyContext): number | boolean {
    const { joined, info, left, place, at, moving, move, from, to, remove } = fieldsOf(command)
    if (typeof joined === 'string') return this.#join(joined, info, index)
    if (typeof left === 'string') return this.#members.delete(left)
    if (typeof place === 'string') return this.#place(place, textOf(at, 'the host'), index)
    if (typeof moving === 'string') {
      return this.#begin(moving, textOf(from, 'the host'), textOf(to, 'the host'))
    }
    if (typeof move === 'string') return this.#move(move, textOf(from, 'the host'), textOf(to, 'the host'), index)
    if (typeof remove !== 'string') throw malformed('unknown members command')
    return this.#placements.get(remove)?.at === textOf(from, 'the host') && this.#placements.delete(remove)
  }

  #join(peer: string, info: unknown, index: number): number {
    const since = this.#members.get(peer)?.since ?? index
    checkCapacity(this.#members, peer)
    this.#members.set(peer, { since, info })
    return since
  }

  #place(agent: string, at: string, index: number): number {
    const placed = this.#placements.get(agent)
    if (placed?.at === at) return placed.since
    const gone = placed !== undefined && this.#members.size > 0 && !this.#members.has(placed.at)
    if (placed !== undefined && !gone) throw placementConflict(agent, placed)
    checkCapacity(this.#placements, agent)
    this.#placements.set(agent, { at, since: index })
    return index
  }

  #begin(agent: string, from: string, to: string): number {
    const placed = this.#placements.get(agent)
    if (placed?.at !== from) throw placementConflict(agent, placed)
    const { at, since } = placed
    this.#placements.set(agent, to === at ? { at, since } : { at, since, to })
    return since
  }

  #move(agent: string, from: string, to: string, index: number): number {
    const placed = this.#placements.get(agent)
    if (placed?.at !== from) throw placementConflict(agent, placed)
    this.#placements.set(agent, { at: to, since: index })
    return index
  }

  query(question: unknown): unknown {
    const { member, placement, members, placements } = fieldsOf(question)
    if (typeof member === 'string') return this.#members.get(member)
    if (typeof placement === 'string') return this.#placements.get(placement)
    if (members === true) return byName(this.#members)
    if (placements === true) return byName(this.#placements)
    throw malformed('unknown members query')
  }

  /** Layout: the member count, the members, then the placements. */
  snapshot(): unknown[] {
    const members = Array.from(this.#members, ([peer, { since, info }]) => [peer, since, info])
    const placements = Array.from(this.#placements, ([agent, { at, since, to }]) =>
      to === undefined ? [agent, at, since] : [agent, at, since, to]
    )
    return [members.length, ...members, ...placements]
  }

  restore(state: unknown): void {
    const flat = listOf(state, 'the records')
    const first = 1 + integerOf(flat[0], 'the member count')
    if (first > flat.length) throw malformed('the member list is truncated')
    this.#members = new Map(flat.slice(1, first).map(memberFrom))
    this.#placements = new Map(flat.slice(first).map(placementFrom))
  }
}

function memberFrom(data: unknown): [string, Member] {
  const [peer, since, info] = listOf(data, 'a member')
  return [textOf(peer, 'a member'), { since: integerOf(since, 'a member', 1), info }]
}

function placementFrom(data: unknown): [string, Placement] {
  const [agent, at, since, to] = listOf(data, 'a placement')
  const placed = { at: textOf(at, "the placement's host"), since: integerOf(since, 'a placement', 1) }
  return [textOf(agent, 'an agent'), to === undefined ? placed : { ...placed, to: textOf(to, 'the destination host') }]
}

function checkCapacity(records: ReadonlyMap<string, unknown>, name: string): void {
  if (records.size < MAX_RECORDS || records.has(name)) return
  throw new MeshError('ERR_LIMIT', `The control plane has reached its limit of ${MAX_RECORDS} records.`)
}

function placementConflict(agent: string, placed: Placement | undefined): MeshError {
  return new MeshError(
    'ERR_CONFLICT',
    placed === undefined ? `${agent} has no placement` : `${agent} is at ${placed.at}`
  )
}

function byName<T>(records: ReadonlyMap<string, T>): [name: string, record: T][] {
  return [...records].sort(([a], [b]) => (a < b ? -1 : 1))
}
