import type { GatewayComponents } from '../gateway.ts'

/** Caches which agent names exist in the mesh, and reports names that disappear. */
export class PresenceCache {
  readonly #components: Pick<GatewayComponents, 'agents' | 'changes' | 'clock'>
  readonly #names = new Set<string>()
  readonly #gone: (agent: string) => void
  #due = false

  /** `gone` is called when a name that `has` found loses its last instance. */
  constructor(components: Pick<GatewayComponents, 'agents' | 'changes' | 'clock'>, gone: (agent: string) => void) {
    this.#components = components
    this.#gone = gone
  }

  has(agent: string): boolean {
    if (this.#names.has(agent)) return true
    for (const _ of this.#components.agents(agent)) {
      this.#names.add(agent)
      return true
    }
    return false
  }

  async follow(signal: AbortSignal): Promise<void> {
    for await (const { kind } of this.#components.changes(signal)) {
      if (kind !== 'agent-down' || this.#due) continue
      this.#due = true
      this.#components.clock.after(0, () => this.#review())
    }
  }

  /** Checks all names in one pass, because a burst can drop change events and each lookup scans all agents. */
  #review(): void {
    this.#due = false
    const there = new Set(Array.from(this.#components.agents(), ({ name }) => name))
    for (const name of this.#names) {
      if (!there.has(name) && this.#names.delete(name)) this.#gone(name)
    }
  }
}
