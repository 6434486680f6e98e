import { resolveConfig } from '../../../src/node/config/config.ts'
import type { NodeEvent } from '../../../src/node/events.ts'
import { Lifecycle } from '../../../src/node/lifecycle.ts'
import { Services } from '../../../src/node/services.ts'
import { World, type WorldOptions } from '../../../src/testing/world.ts'

export interface Resident {
  readonly services: Services
  readonly events: NodeEvent[]
  readonly peer: string
}

/** Simulated nodes with access to the internal key service. */
export class KeysFixture {
  readonly world: World
  readonly #addresses = new Map<string, string>()

  constructor(options: WorldOptions = {}) {
    this.world = new World(options)
  }

  /** Starts or restarts a node and joins it to the others. `ahead` is its wall-clock offset in ms. */
  async start(label: string, security: object = {}, agents: readonly string[] = [], ahead = 0): Promise<Resident> {
    const { address, clock: straight, ...place } = await this.world.place(label)
    const clock = { ...straight, now: () => straight.now() + ahead }
    const bootstrap = [...this.#addresses.values()]
    const events: NodeEvent[] = []
    const config = resolveConfig({ name: label, bootstrap, security })
    const services = new Services(config, { ...place, clock, log: (event) => events.push(event) })
    this.#addresses.set(label, address)
    await this.run(new Lifecycle(services).start())
    if (bootstrap.length > 0) await this.run(services.membership.joined(1))
    for (const agent of agents) await this.run(services.agents.register(agent, {}, {}))
    return { services, events, peer: services.host.peer }
  }

  crash(label: string): void {
    this.#addresses.delete(label)
    this.world.crash(label)
  }

  run<T>(promise: Promise<T>): Promise<T> {
    return this.world.time.run(promise, 60_000)
  }

  advance(ms: number): Promise<void> {
    return this.world.time.advance(ms)
  }
}
