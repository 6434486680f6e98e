import type { Priority } from '../../protocols/envelope/message.ts'
import { MeshError } from '../../protocols/errors.ts'
import type { Counters } from '../core/flow/counters.ts'
import { OVERLOAD, Overload } from '../core/flow/overload.ts'
import type { Clock, Timer } from '../runtime/ports.ts'
import type { Coalescer } from '../runtime/telemetry/coalesce.ts'
import type { NodeEventBody } from './events.ts'

export interface LoadShedderParts {
  clock: Clock
  /** An event loop that is blocked for longer than this many ms is reported. */
  failureTimeout: number
  counters: Counters
  coalescer: Coalescer
  emit: (event: NodeEventBody) => void
}

/** ms between two looks at how late the event loop is: ten in an interval. */
const PERIOD = 100

/** Refuses what matters least while the event loop cannot keep up with what comes. */
export class LoadShedder {
  readonly #parts: LoadShedderParts
  readonly #overload = new Overload(OVERLOAD)
  #timer: Timer | undefined
  /** ms that the event loop was late when it was last looked at. */
  late = 0

  constructor(parts: LoadShedderParts) {
    this.#parts = parts
  }

  /** 0 while not overloaded. */
  get level(): number {
    return this.#overload.level
  }

  /** `busy`: ms that the process has worked, all told. */
  start(busy: () => number): void {
    const { clock, failureTimeout, emit } = this.#parts
    const due = clock.monotonic() + PERIOD
    const before = busy()
    this.#timer = clock.after(PERIOD, () => {
      const now = clock.monotonic()
      this.late = Math.max(0, now - due)
      if (this.late > failureTimeout)
        emit({ kind: 'event-loop-blocked', blockedMs: Math.round(this.late), failureTimeout })
      // Late with little to do is the machine's doing: to take less would help nobody.
      this.#overload.observe(Math.min(this.late, Math.max(0, busy() - before)), now)
      this.start(busy)
    })
  }

  stop(): void {
    this.#timer?.cancel()
  }

  /** Why something for an agent is not taken now; undefined where it is. */
  refuses(agent: string, peer: string, priority: Priority | undefined): MeshError | undefined {
    if (!this.#overload.sheds(priority)) return undefined
    return this.shed(agent, peer, priority, 'the node')
  }

  /** Notes that something is not taken; returns the error to tell. */
  shed(agent: string, peer: string, priority: Priority = 'normal', what = agent): MeshError {
    const { counters, coalescer, emit } = this.#parts
    counters.shed++
    coalescer.note(`shed ${priority} ${peer} ${agent}`, 0, (count) =>
      emit({ kind: 'shed', agent, priority, count, peer })
    )
    return new MeshError('ERR_OVERLOADED', `${what} is overloaded and takes nothing of ${priority} priority now`)
  }
}
