/** Sends requests and measures their latency while the pipeline is busy. */
import { setTimeout as delay } from 'node:timers/promises'
import type { Agent } from '../../../src/index.ts'
import { Latency } from '../latency.ts'
import type { Outcome } from '../outcome.ts'
import { withRetries } from './with-retries.ts'

/** Delay between two rounds of requests. */
const PAUSE_MS = 10
const IDLE_PAUSE_MS = 250
const CODES = ['SEA', 'PDX', 'BOS', 'EWR', 'LAX', 'ORD', 'HNL', 'ATL']

export interface Interview {
  /** Stops sending and returns the results. */
  end(): Promise<{
    airports: Outcome['airports']
    latency: Pick<Outcome['latency'], 'statistics' | 'airports'>
  }>
}

export function interview(agent: Agent): Interview {
  const statistics = new Latency()
  const airports = new Latency()
  const answeredBy: Record<string, number> = {}
  let asked = 0
  let ended = false

  async function ask(latency: Latency, to: string, data: unknown, type: string) {
    const at = performance.now()
    // These requests are idempotent, so another instance may answer if the first one dies.
    const reply = await withRetries(() => agent.request(to, data, { type, idempotent: true }))
    latency.add(performance.now() - at)
    return reply.data
  }

  const asking = (async () => {
    while (!ended || asked === 0) {
      await ask(statistics, 'aggregator', null, 'statistics')
      const airport = await ask(airports, 'atlas', CODES[asked++ % CODES.length], 'airport')
      answeredBy[airport.answeredBy] = (answeredBy[airport.answeredBy] ?? 0) + 1
      await delay(PAUSE_MS)
    }
  })()
  // `end()` rethrows any error.
  asking.catch(() => {})

  return {
    async end() {
      ended = true
      await asking
      return {
        airports: { asked, answeredBy },
        latency: { statistics: statistics.percentiles(), airports: airports.percentiles() }
      }
    }
  }
}

/** Gives the dashboard requests and publications to show after the workload. It also shows their failures. */
export function lookUpAirports(agent: Agent): void {
  let asked = 0
  const lookUp = async (code: string) => {
    const { data } = await agent.request('atlas', code, { type: 'airport', idempotent: true })
    await agent.publish(`airports.${code}`, data)
  }
  setInterval(() => lookUp(CODES[asked++ % CODES.length]!).catch(() => {}), IDLE_PAUSE_MS).unref()
}
