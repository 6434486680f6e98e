import type { SimulationRun } from '../../simulation-run.ts'
import { type Cluster, othersOf } from './cluster.ts'
import { type Fault, LEAD_MS, type Plan } from './plan.ts'

/** The trace of a stream that opens or resumes a link. */
const OPENING = /^\S+ node-(\d) node-(\d) open \S+\/resumable /
/** One-way delays within which such a stream has finished its handshakes. */
const HANDSHAKE_DELAYS = 6

/** Applies faults, each from its beginning to its repair. */
export class Nemesis {
  readonly #sim: SimulationRun
  readonly #cluster: Cluster
  readonly #network: Plan['network']

  constructor(sim: SimulationRun, cluster: Cluster, { network }: Plan) {
    this.#sim = sim
    this.#cluster = cluster
    this.#network = network
  }

  async apply({ kind, node, ms, gap }: Fault): Promise<void> {
    const { mesh } = this.#cluster
    this.#sim.faults++
    this.#sim.note(mesh, `${kind} of ${node} for ${Math.round(ms)} ms`)
    await this.#inject(kind, node, ms)
    mesh.heal()
    await mesh.advance(gap)
  }

  async #inject(kind: Fault['kind'], node: number, ms: number): Promise<void> {
    const { mesh, processes } = this.#cluster
    const { chance } = this.#sim
    const process = processes[node]!
    const others = othersOf(node)
    switch (kind) {
      case 'reset':
        return mesh.forgetConnections(node)
      case 'reset of an opening':
        return this.#resetOpening(node)
      case 'move':
        return this.#move(node)
      case 'cut pair':
        mesh.partition([node], [chance.pick(others)])
        return mesh.advance(ms)
      case 'one-way outage':
        for (const other of others) mesh.block(...(chance.shuffled([node, other]) as [number, number]))
        return mesh.advance(ms)
      case 'outage':
      case 'move in an outage':
        mesh.partition([node], others)
        await mesh.advance(ms)
        return kind === 'outage' ? undefined : this.#move(node)
      case 'pause':
      case 'move in a pause':
        process.pause()
        await mesh.advance(ms)
        if (kind !== 'pause') this.#move(node)
        return process.resume()
      case 'kill':
      case 'power loss':
        process.crash(kind === 'power loss')
        await mesh.advance(ms)
        return this.#cluster.restart(node)
      case 'restart in an outage':
        mesh.partition([node], others)
        process.crash(false)
        await this.#cluster.restart(node)
        return mesh.advance(ms)
    }
  }

  #move(node: number): void {
    const { chance } = this.#sim
    const { transports } = this.#network
    this.#cluster.mesh.changeAddress(node, chance.happens(0.5) ? {} : { transports: [chance.pick(transports)] })
  }

  /** Resets one end of the next link that opens or resumes, during its handshakes. Without one, it resets `node`. */
  async #resetOpening(node: number): Promise<void> {
    const { mesh } = this.#cluster
    const { chance } = this.#sim
    const { lines } = mesh.trace
    const [, delay] = this.#network.latency
    let ends: string[] | undefined
    for (const end = mesh.now + LEAD_MS / 2; ends === undefined && mesh.now < end; ) {
      const seen = lines.length
      await mesh.advance(delay)
      for (const line of lines.slice(seen)) ends ??= OPENING.exec(line)?.slice(1)
    }
    await mesh.advance(chance.between(0, HANDSHAKE_DELAYS * delay))
    mesh.forgetConnections(ends === undefined ? node : Number(chance.pick(ends)))
  }
}
