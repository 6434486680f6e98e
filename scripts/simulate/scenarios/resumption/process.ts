import type { Agent, Node } from '../../../../src/index.ts'
import type { Mesh } from '../../../../src/testing/index.ts'

/** One incarnation of a node. Unlike `mesh.sleep()`, its `sleep` stops with the node, as the application would. */
export class Process {
  readonly node: Node
  /** Set once the agents are registered. */
  agent!: Agent
  isAlive = true
  /** The handlers that have started and not ended. */
  running = 0
  readonly #mesh: Mesh
  readonly #index: number
  #paused: PromiseWithResolvers<void> | undefined

  constructor(mesh: Mesh, index: number) {
    this.#mesh = mesh
    this.#index = index
    this.node = mesh.nodes[index]!
  }

  async sleep(ms: number): Promise<void> {
    if (ms > 0) await this.#mesh.sleep(ms)
    while (this.#paused !== undefined) await this.#paused.promise
  }

  /** Counts a handler as running until the result is disposed. */
  enter(): Disposable {
    this.running++
    return { [Symbol.dispose]: () => void this.running-- }
  }

  pause(): void {
    this.#mesh.pause(this.#index)
    this.#paused = Promise.withResolvers()
  }

  resume(): void {
    this.#mesh.resume(this.#index)
    this.#paused?.resolve()
    this.#paused = undefined
  }

  crash(silent: boolean): void {
    this.#mesh.crash(this.#index, { silent })
    this.isAlive = false
    this.#paused = Promise.withResolvers()
  }
}
