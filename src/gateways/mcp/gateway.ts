import type { RandomSource } from '../../base/ports.ts'
import type { Gateway, GatewayComponents } from '../gateway.ts'
import type { McpOptions } from './config.ts'
import { Supervisor } from './host/supervisor.ts'

export interface McpHostOptions {
  readonly servers: NonNullable<McpOptions['servers']>
  readonly maxBytes: number
  readonly rng: RandomSource
}

/** The gateway that hosts `mcp.servers` as agents. */
export class McpHostGateway implements Gateway {
  readonly #options: McpHostOptions
  #supervisors: readonly Supervisor[] = []

  constructor(options: McpHostOptions) {
    this.#options = options
  }

  async start(components: GatewayComponents): Promise<void> {
    const { servers, maxBytes, rng } = this.#options
    this.#supervisors = Object.entries(servers)
      .filter(([, server]) => server.disabled !== true)
      .map(([name, server]) => new Supervisor({ name, server, maxBytes, rng }, components))
    await Promise.all(this.#supervisors.map((supervisor) => supervisor.start()))
  }

  get busy(): boolean {
    return this.#supervisors.some(({ busy }) => busy)
  }

  async drain(): Promise<void> {
    await Promise.all(this.#supervisors.map((supervisor) => supervisor.drain()))
  }

  async stop(): Promise<void> {
    await Promise.all(this.#supervisors.map((supervisor) => supervisor.stop()))
  }
}
