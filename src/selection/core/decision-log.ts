import type { Selection } from './selector.ts'

/** Changes remembered for each peer. A guess: more than an hour has, where nothing is broken. */
const REMEMBERED = 32
/** Peers, those for which something changed last: as many as a node remembers messages. */
const MAX = 1_024

interface Decision {
  readonly at: number
  /** Undefined: all. */
  readonly traffic: string | undefined
  /** Undefined: from then on nothing was chosen. */
  readonly selection: Selection | undefined
}

/** What was chosen lately, each with the reasons of its moment: why earlier messages went as they did. Times are wall-clock ms. */
export class DecisionLog {
  /** By peer, the oldest first. */
  readonly #all = new Map<string, Decision[]>()

  add(peer: string, traffic: string, at: number, selection: Selection): void {
    this.#add(peer, { at, traffic, selection })
  }

  /** Nothing is known of its paths any more. */
  end(peer: string, at: number): void {
    if (this.#all.has(peer)) this.#add(peer, { at, traffic: undefined, selection: undefined })
  }

  /** Whether nothing has changed since. */
  holdsSince(peer: string, traffic: string, time: number): boolean {
    return this.#of(peer, traffic).every(({ at }) => at <= time)
  }

  /** What held then; undefined before the first that is remembered. */
  at(peer: string, traffic: string, time: number): Selection | undefined {
    return this.#of(peer, traffic).findLast(({ at }) => at <= time)?.selection
  }

  #of(peer: string, traffic: string): Decision[] {
    const all = this.#all.get(peer) ?? []
    return all.filter((decision) => decision.traffic === traffic || decision.traffic === undefined)
  }

  #add(peer: string, decision: Decision): void {
    const all = this.#all.get(peer) ?? []
    all.push(decision)
    if (all.length > REMEMBERED) all.shift()
    this.#all.delete(peer)
    this.#all.set(peer, all)
    if (this.#all.size > MAX) this.#all.delete(this.#all.keys().next().value!)
  }
}
