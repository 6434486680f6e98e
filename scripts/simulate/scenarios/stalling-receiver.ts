import type { Mesh } from '../../../src/testing/index.ts'
import type { SimulationRun } from '../simulation-run.ts'

/** The flow scenario's receiver on node 0. It is slow and occasionally stalls. */
export class StallingReceiver {
  readonly concurrency: number
  readonly handled = { untracked: 0, tracked: 0 }
  /** The longest queue that the node reported. */
  longest = 0
  readonly #sim: SimulationRun
  readonly #mesh: Mesh
  #running = 0
  #stalledUntil = 0

  private constructor(sim: SimulationRun, mesh: Mesh, concurrency: number) {
    this.#sim = sim
    this.#mesh = mesh
    this.concurrency = concurrency
  }

  static async on(sim: SimulationRun, mesh: Mesh, concurrency: number): Promise<StallingReceiver> {
    const receiver = new StallingReceiver(sim, mesh, concurrency)
    const agent = await mesh.run(mesh.nodes[0]!.agent('receiver'))
    agent.receive((message) => receiver.#receive(message.data), { concurrency })
    void receiver.#watch()
    return receiver
  }

  stall(ms: number): void {
    this.#sim.faults++
    this.#stalledUntil = this.#mesh.now + ms
  }

  async #receive({ tracked }: { tracked: boolean }): Promise<void> {
    this.#running++
    const running = { running: this.#running, concurrency: this.concurrency }
    this.#sim.must(this.#running <= this.concurrency, 'handlers stay within their concurrency', running)
    const stalled = this.#stalledUntil - this.#mesh.now
    await this.#mesh.sleep(stalled > 0 ? stalled : this.#sim.chance.between(0, 20))
    this.#running--
    this.handled[tracked ? 'tracked' : 'untracked']++
  }

  async #watch(): Promise<void> {
    for await (const event of this.#mesh.nodes[0]!.events()) {
      if (event.kind === 'slow-consumer' && 'agent' in event) this.longest = Math.max(this.longest, event.queued)
      this.#sim.must(event.kind !== 'dropped', 'no message is lost', { event })
    }
  }
}
