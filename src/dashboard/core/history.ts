/** The figures of one agent, or of all agents, at one time. */
export interface Sample {
  at: number
  rate: number
  failureRate: number
  running: number
  queued: number
  p50?: number | undefined
  p99?: number | undefined
}

interface AgentFigures extends Pick<Sample, 'rate' | 'failureRate' | 'running' | 'queued'> {
  name: string
  latency?: { p50: number; p99: number } | undefined
}

const WINDOW_MS = 300_000

/** Sliding window of samples for the charts. It forgets an agent when all of its samples have left the window. */
export class History {
  readonly #total: Sample[] = []
  readonly #agents = new Map<string, Sample[]>()

  add(at: number, agents: readonly AgentFigures[]): void {
    if (this.#total.at(-1)?.at === at) return
    const total = { at, rate: 0, failureRate: 0, running: 0, queued: 0 }
    for (const { name, rate, failureRate, running, queued, latency } of agents) {
      const samples = this.#agents.get(name) ?? []
      samples.push({ at, rate, failureRate, running, queued, p50: latency?.p50, p99: latency?.p99 })
      this.#agents.set(name, samples)
      total.rate += rate
      total.failureRate += failureRate
      total.running += running
      total.queued += queued
    }
    this.#total.push(total)
    expire(this.#total, at)
    for (const [name, samples] of this.#agents) {
      expire(samples, at)
      if (samples.length === 0) this.#agents.delete(name)
    }
  }

  /** Oldest first. Without a name, the sums over all agents. */
  of(agent: string | undefined): readonly Sample[] {
    return agent === undefined ? this.#total : (this.#agents.get(agent) ?? [])
  }
}

function expire(samples: Sample[], now: number): void {
  while (samples.length > 0 && samples[0]!.at <= now - WINDOW_MS) samples.shift()
}
