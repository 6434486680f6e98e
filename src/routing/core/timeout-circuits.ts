/** The circuit breakers that request timeouts open. */

import type { Random, Sink } from '../../base/core/machine.ts'
import { CircuitBreaker, type CircuitEvent } from './circuit-breaker.ts'
import type { CallOutcome } from './outcome.ts'
import type { RoutingSettings } from './settings.ts'
import type { Target, TimeoutCircuit } from './target-group.ts'

/** A request, as far as its circuit is concerned. */
export interface TimedCall {
  /** The calling agent. */
  readonly source: string
  readonly type: string
  /** In ms. Infinity if it has none. */
  readonly timeout: number
}

/**
 * A timeout may say more about the call than about the worker. Each circuit therefore covers one caller and one type at
 * one target, and lets a call pass whose timeout is longer than those that expired.
 */
export class TimeoutCircuits {
  /** Least recently failed first. At most `maxCircuits`. */
  readonly all = new Set<TimeoutCircuit>()
  readonly #settings: RoutingSettings
  readonly #random: Random
  readonly #events: Sink<CircuitEvent>

  constructor(settings: RoutingSettings, random: Random, events: Sink<CircuitEvent>) {
    this.#settings = settings
    this.#random = random
    this.#events = events
  }

  /** The breaker that applies to the call, if any. */
  of({ timeoutCircuits }: Target, call: TimedCall): CircuitBreaker | undefined {
    const circuit = timeoutCircuits?.get(keyOf(call))
    return circuit !== undefined && call.timeout <= circuit.timeout ? circuit.breaker : undefined
  }

  /** Reports a call that has not timed out. */
  ended(target: Target, call: TimedCall, outcome: CallOutcome): void {
    const circuit = target.timeoutCircuits?.get(keyOf(call))
    if (circuit === undefined) return
    if (outcome === 'success') circuit.breaker.succeeded()
    else circuit.breaker.abandoned()
    if (circuit.breaker.forgettable) this.#delete(circuit)
  }

  timedOut(target: Target, call: TimedCall, now: number, began: number): void {
    const circuit = target.timeoutCircuits?.get(keyOf(call)) ?? this.#create(target, call)
    this.all.delete(circuit)
    if (this.all.size >= this.#settings.maxCircuits) this.#delete(this.all.values().next().value!)
    this.all.add(circuit)
    circuit.timeout = Math.max(circuit.timeout, call.timeout)
    circuit.breaker.failed(now, began)
  }

  forget(target: Target): void {
    for (const circuit of target.timeoutCircuits?.values() ?? []) this.#delete(circuit)
  }

  #create(target: Target, call: TimedCall): TimeoutCircuit {
    const events = { push: (event: CircuitEvent) => this.#events.push({ ...event, type: call.type }) }
    const breaker = new CircuitBreaker(target.locality.peer, target.agent, this.#random, events)
    const circuit = { target, key: keyOf(call), breaker, timeout: 0 }
    target.timeoutCircuits ??= new Map()
    target.timeoutCircuits.set(circuit.key, circuit)
    target.group.timeoutCircuits++
    return circuit
  }

  #delete(circuit: TimeoutCircuit): void {
    this.all.delete(circuit)
    circuit.target.timeoutCircuits!.delete(circuit.key)
    circuit.target.group.timeoutCircuits--
  }
}

function keyOf({ source, type }: TimedCall): string {
  return `${source}\0${type}`
}
