/** A WebSocket between a worker and a gateway, which keeps the order of its messages and can fail. */

import { EventEmitter } from 'node:events'
import type { CommandAnswer } from '../../../../protocols/http2/commands.ts'
import type { Clock } from '../../../../src/base/ports.ts'
import type { MessageSocket } from '../../../../src/gateways/http2/workers/worker-socket.ts'

export interface Pulled {
  readonly id: string
  readonly event: { readonly id: string; readonly data: unknown }
}

export interface GatewayItem extends Partial<CommandAnswer> {
  readonly kind: string
  readonly job?: number
  readonly id?: string
  readonly pulled?: Pulled
}

export class Connection {
  /** The gateway's end. */
  readonly socket: MessageSocket
  onItems: (items: GatewayItem[]) => void = () => {}
  onClose: () => void = () => {}
  readonly #events = new EventEmitter()
  readonly #clock: Clock
  readonly #gatewayClock: Clock
  readonly #latency: () => number
  readonly #lanes = { up: Promise.resolve(), down: Promise.resolve() }
  #losesAll = false

  /** A gateway that is paused or has crashed reads nothing, because its clock stands still. */
  constructor(clock: Clock, gatewayClock: Clock, latency: () => number) {
    this.#clock = clock
    this.#gatewayClock = gatewayClock
    this.#latency = latency
    this.socket = {
      bufferedAmount: 0,
      on: (event, listener) => this.#events.on(event, listener),
      send: (message) => this.#travel('down', () => this.onItems(JSON.parse(message))),
      ping: () => this.#travel('down', () => this.#travel('up', () => this.#emit('pong'))),
      close: () => this.#travel('down', () => this.cut()),
      terminate: () => this.#emit('close')
    }
  }

  send(items: readonly object[]): void {
    const message = Buffer.from(JSON.stringify(items))
    this.#travel('up', () => this.#emit('message', message))
  }

  /** The worker closes its end. */
  close(): void {
    this.#travel('up', () => this.#emit('close'))
  }

  /** Loses all that is in flight or follows, and neither end is told. */
  stall(): void {
    this.#losesAll = true
  }

  /** Loses all that is in flight. The ends are told at different times. */
  cut(): void {
    if (this.#losesAll) return
    this.stall()
    this.#clock.after(this.#latency(), () => this.#emit('close'))
    this.#clock.after(this.#latency(), () => this.onClose())
  }

  #emit(event: string, message?: Buffer): void {
    this.#gatewayClock.endOfIteration(() => this.#events.emit(event, message))
  }

  #travel(lane: 'up' | 'down', arrive: () => void): void {
    const due = new Promise<void>((resolve) => this.#clock.after(this.#latency(), resolve))
    this.#lanes[lane] = this.#lanes[lane].then(() => due).then(() => (this.#losesAll ? undefined : arrive()))
  }
}
