/** A queue group whose members often fail, and operators who replay and drop its dead letters. */

import { inspect } from 'node:util'
import { matches } from '../../../../src/base/core/topic-pattern.ts'
import type { Agent, DeadLetter, MeshError, Node } from '../../../../src/index.ts'
import { Violation } from '../../violation.ts'
import { dataOf, type History, idOf, type Process } from './history.ts'

const GROUP = { queue: 'flaky', durable: 'replicated', from: 'start' } as const
const PATTERN = '*.eu'
/** The errors that faults, a full log, or a race between the operators explain. */
const EXPLAINED = [
  'ERR_QUEUE_FULL',
  'ERR_NO_QUORUM',
  'ERR_NO_CONSENSUS',
  'ERR_STOPPED',
  'ERR_ABORTED',
  'ERR_NO_SUCH_LETTER'
]

/** The sets have the ids of publications. The voters allow no retry, so each failure makes a dead letter. */
export class DeadLetterWorkload {
  readonly #history: History
  readonly #finished = new Set<number>()
  /** An operator has tried to drop their letter. */
  readonly #dropped = new Set<number>()
  /** The failure times of the letters that have been listed for each publication. */
  readonly #seen = new Map<number, Set<number>>()

  constructor(history: History) {
    this.#history = history
  }

  /** Runs a member until its node stops. Never rejects. */
  async work(agent: Agent, process: Process): Promise<void> {
    const subscription = agent.subscribe(PATTERN, GROUP)
    for (let isOpen = true; isOpen; ) {
      isOpen = false
      try {
        for await (const { data } of subscription) {
          isOpen = process.chance.happens(0.3)
          process.note(`flaky ${isOpen ? 'fails' : 'finishes'} ${idOf(data)}`)
          if (isOpen) break
          this.#finished.add(idOf(data))
        }
      } catch (error) {
        const { code } = error as MeshError
        isOpen = code === 'ERR_GAP'
        if (code === 'ERR_NO_QUORUM' || code === 'ERR_NO_CONSENSUS') return this.work(agent, process)
      }
    }
  }

  /** All operators take the oldest letter, so that they race. Never rejects. */
  async operate(node: Node, { chance, sleep, note }: Process, isOn: () => boolean): Promise<void> {
    for (await sleep(2_000); isOn(); await sleep(chance.between(500, 4_000))) {
      try {
        const [letter] = (await this.#list(node)) ?? []
        if (letter === undefined || !isOn()) continue
        const action = chance.happens(0.2) ? 'drop' : 'replay'
        note(`asks to ${action} ${idOf(letter.data)}`)
        if (action === 'drop') this.#dropped.add(idOf(letter.data))
        await node.deadLetters[action](letter.id)
      } catch (error) {
        if (!EXPLAINED.includes((error as MeshError).code))
          this.#history.problems.push(['only an outage fails a call about dead letters', { error: inspect(error) }])
      }
    }
  }

  /** Resolves with undefined if the list is incomplete. */
  async #list(node: Node): Promise<DeadLetter[] | undefined> {
    let isComplete = true
    const onIncomplete = () => (isComplete = false)
    const letters = await Array.fromAsync(node.deadLetters.list({ agent: GROUP.queue, onIncomplete }))
    const ids = letters.map(({ data }) => idOf(data))
    const { problems } = this.#history
    if (new Set(ids).size < ids.length) problems.push(['a publication has one dead letter at a time', { ids }])
    for (const { data, at } of letters) {
      if (data !== dataOf(idOf(data))) problems.push(['publications arrive intact', { data }])
      this.#seen.set(idOf(data), (this.#seen.get(idOf(data)) ?? new Set<number>()).add(at))
    }
    return isComplete ? letters : undefined
  }

  /** Call it once the backlogs have drained. Resolves with false if it must be repeated, or throws a `Violation`. */
  async check(node: Node): Promise<boolean> {
    const { log } = this.#history
    const head = log.length
    const listed = (await this.#list(node))?.map(({ data }) => idOf(data))
    if (listed === undefined || log.length > head) return false
    for (const [id, copies] of Map.groupBy(log, (stored) => stored.id)) {
      const { topic, evictedAt } = copies.at(-1)!
      if (!matches(PATTERN, topic) || this.#dropped.has(id)) continue
      const isListed = listed.includes(id)
      const details = { copies, isListed, seen: [...(this.#seen.get(id) ?? [])] }
      if (details.seen.length > copies.length - 1 + Number(isListed))
        throw new Violation('a dead letter stays until it is replayed or dropped', details)
      if (!isListed && !this.#finished.has(id) && evictedAt === Number.POSITIVE_INFINITY)
        throw new Violation('a publication is finished or has a dead letter', details)
    }
    return true
  }
}
