import type { MeshError } from '../../protocols/errors.ts'
import { Coalescer } from '../telemetry/coalesce.ts'
import type { GatewayComponents } from './gateway.ts'

type Components = Pick<GatewayComponents, 'emit' | 'refused' | 'clock'>

/**
 * Counts clients that a gateway rejects and emits `refused` events. Repeats are coalesced into one event per second.
 */
export class RefusalReporter {
  readonly #components: Components
  readonly #protocol: string
  readonly #repeated: Coalescer

  constructor(components: Components, protocol: string) {
    this.#components = components
    this.#protocol = protocol
    this.#repeated = new Coalescer(components.clock)
  }

  /** `peer` is a name or an address. The port is ephemeral, so it is ignored when coalescing. */
  note(peer: string, { code, message }: MeshError, protocol = this.#protocol): void {
    this.#components.refused(protocol)
    this.#repeated.note(`${code} ${peer.replace(/:\d+$/, '')} ${protocol}`, 0, (count) => {
      const text = count === 1 ? message : `${message} (${count} times)`
      this.#components.emit({ kind: 'refused', peer, protocol, code, message: text })
    })
  }

  stop(): void {
    this.#repeated.stop()
  }
}
