/** Finds the call that caused a server's question, on a transport that does not say. */

export interface Attributable {
  /** Calls with the same value may get each other's questions. */
  readonly client: string
}

export type Decision<Call, Question> =
  | { readonly question: Question; readonly call: Call }
  | { readonly question: Question; readonly call?: undefined; readonly candidates: readonly Call[] }

interface Open<Call> {
  readonly candidates: Set<Call>
  carrier: Call | undefined
}

/**
 * Attribution by elimination. The candidates for a question are the calls in flight when it arrives, and a call that
 * finishes while the question is open did not cause it. A question is given to a call only when all of its candidates
 * belong to one client, so no client sees another's question. It is refused when that can no longer happen.
 */
export class Attribution<Call extends Attributable, Question> {
  readonly #calls = new Set<Call>()
  readonly #abandoned = new Set<Call>()
  readonly #open = new Map<Question, Open<Call>>()

  get calls(): ReadonlySet<Call> {
    return this.#calls
  }

  /** The newest call, if all calls belong to one client. */
  get soleClientCall(): Call | undefined {
    return hasOneClient(this.#calls) ? [...this.#calls].findLast((call) => !this.#abandoned.has(call)) : undefined
  }

  start(call: Call): void {
    this.#calls.add(call)
  }

  /** The call was cancelled. The server may still ask on its behalf, so it stays a candidate until `finish`. */
  abandon(call: Call): Decision<Call, Question>[] {
    this.#abandoned.add(call)
    return this.#release(call)
  }

  finish(call: Call): Decision<Call, Question>[] {
    this.#calls.delete(call)
    this.#abandoned.delete(call)
    for (const { candidates } of this.#open.values()) candidates.delete(call)
    return this.#release(call)
  }

  /** `origin` is the call, if the transport names it. */
  ask(question: Question, origin?: Call): Decision<Call, Question>[] {
    this.#open.set(question, { candidates: new Set(origin ? [origin] : this.#calls), carrier: undefined })
    return this.#decide()
  }

  /** Refuses the question if it is still waiting for a call. */
  expire(question: Question): Decision<Call, Question>[] {
    const open = this.#open.get(question)
    return open === undefined || open.carrier !== undefined ? [] : [this.#refuse(question, open)]
  }

  /** The question was answered or withdrawn. */
  settle(question: Question): void {
    this.#open.delete(question)
  }

  #release(call: Call): Decision<Call, Question>[] {
    for (const open of this.#open.values()) if (open.carrier === call) open.carrier = undefined
    return this.#decide()
  }

  #decide(): Decision<Call, Question>[] {
    const decisions: Decision<Call, Question>[] = []
    const waiting: [Question, Open<Call>][] = []
    for (const [question, open] of this.#open) {
      if (open.carrier !== undefined) continue
      const live = [...open.candidates].filter((call) => !this.#abandoned.has(call))
      if (live.length > 0 && hasOneClient(open.candidates)) {
        open.carrier = live.findLast((call) => !this.#isCarrier(call)) ?? live.at(-1)!
        decisions.push({ question, call: open.carrier })
      } else if (live.length === 0 || live.length < open.candidates.size) decisions.push(this.#refuse(question, open))
      else waiting.push([question, open])
    }
    // With as many waiting questions as candidates, no candidate can be expected to finish.
    const blocked = new Set(waiting.flatMap(([, { candidates }]) => [...candidates]))
    if (waiting.length >= blocked.size) decisions.push(...waiting.map((entry) => this.#refuse(...entry)))
    return decisions
  }

  #isCarrier(call: Call): boolean {
    return [...this.#open.values()].some(({ carrier }) => carrier === call)
  }

  #refuse(question: Question, { candidates }: Open<Call>): Decision<Call, Question> {
    this.#open.delete(question)
    return { question, candidates: [...candidates] }
  }
}

function hasOneClient(calls: ReadonlySet<Attributable>): boolean {
  return new Set(Array.from(calls, ({ client }) => client)).size === 1
}
