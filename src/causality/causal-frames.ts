import {
  encodeClockQuery,
  encodeComing,
  encodeFill,
  encodeMissing,
  encodeStatements
} from '../../protocols/causality/codec.ts'
import { CAUSALITY, Kind, MAX_NUMBERS } from '../../protocols/causality/constants.ts'
import type { ClockQuery, Statement } from '../../protocols/causality/messages.ts'
import type { Clock } from '../base/ports.ts'
import type { Links } from '../links/types.ts'
import type { CausalEffect } from './core/types.ts'

type ControlEffect = Extract<CausalEffect<never>, { kind: 'ask' | 'passed' | 'missing' | 'fill' | 'coming' }>

interface Outgoing {
  ask: Statement[]
  passed: Statement[]
}

/**
 * Sends the control frames of the causality protocol, batching the confirmation requests and answers of one iteration.
 * Sending is best effort, because requests are retried.
 */
export class CausalFrames {
  readonly #links: Links
  readonly #clock: Pick<Clock, 'endOfIteration'>
  #statements = new Map<string, Outgoing>()

  constructor(links: Links, clock: Pick<Clock, 'endOfIteration'>) {
    this.#links = links
    this.#clock = clock
  }

  sendControl(control: ControlEffect): void {
    switch (control.kind) {
      case 'missing':
        this.#send(control.peer, Kind.missing, encodeMissing(control.missing))
        break
      case 'fill':
        this.#send(control.peer, Kind.fill, encodeFill(control.fill))
        break
      case 'coming':
        this.#send(control.peer, Kind.coming, encodeComing(control.epoch, control.way))
        break
      default:
        this.#gather(control.peer, control.kind, control.statement)
    }
  }

  /** A query on a link that is still opening is left to a retry, which keeps the dial out of the measured round trip. */
  queryClock(peer: string, query: ClockQuery): void {
    try {
      const link = this.#links.to(peer, CAUSALITY, 'control')
      if (link.remote !== undefined) link.send(Kind.clockQuery, encodeClockQuery(query), false)
    } catch {
      // See `#send`.
    }
  }

  #gather(peer: string, kind: 'ask' | 'passed', statement: Statement): void {
    if (this.#statements.size === 0) this.#clock.endOfIteration(() => this.#flush())
    let outgoing = this.#statements.get(peer)
    if (outgoing === undefined) this.#statements.set(peer, (outgoing = { ask: [], passed: [] }))
    outgoing[kind].push(statement)
  }

  #flush(): void {
    const statements = this.#statements
    this.#statements = new Map()
    for (const [peer, { ask, passed }] of statements) {
      for (let at = 0; at < ask.length; at += MAX_NUMBERS) {
        this.#send(peer, Kind.ask, encodeStatements(ask.slice(at, at + MAX_NUMBERS)))
      }
      for (let at = 0; at < passed.length; at += MAX_NUMBERS) {
        this.#send(peer, Kind.passed, encodeStatements(passed.slice(at, at + MAX_NUMBERS)))
      }
    }
  }

  #send(peer: string, kind: number, body: Uint8Array): void {
    try {
      this.#links.to(peer, CAUSALITY, 'control').send(kind, body, false)
    } catch {
      // The links are stopped or the peer is unreachable. Requests are retried, and every wait has a timeout.
    }
  }
}
