/** Counts alerts with three wildcard subscriptions. Topics need no setup. */
import { setTimeout as delay } from 'node:timers/promises'
import type { Agent, Message } from '../../../src/index.ts'
import { Latency } from '../latency.ts'
import type { Outcome, Percentiles } from '../outcome.ts'
import type { Alert } from '../records.ts'

/** How long to wait for the remaining alerts after the pipeline has finished. */
const TIMEOUT_MS = 30_000

const severity = ({ data }: Message) => (data as Alert).severity

export interface Alerts extends AsyncDisposable {
  /** Resolves with the counts once all published alerts have arrived, or at the timeout. */
  counted(published: number): Promise<Outcome['alerts']>
  latency(): Percentiles
}

export async function watchAlerts(agent: Agent): Promise<Alerts> {
  const counts = { all: 0, strongQuakes: 0, longDelays: 0 }
  const latency = new Latency()

  const all = agent.subscribe('alerts.>')
  const strongQuakes = agent.subscribe('alerts.quake.*', { filter: (message) => severity(message) >= 5.5 })
  const longDelays = agent.subscribe('alerts.flight.*', { filter: (message) => severity(message) >= 180 })
  const subscriptions = { all, strongQuakes, longDelays }

  for (const [name, subscription] of Object.entries(subscriptions)) {
    await subscription.ready
    void (async () => {
      for await (const message of subscription) {
        counts[name as keyof typeof counts]++
        if (subscription === all) latency.add(performance.timeOrigin + performance.now() - (message.data as Alert).at)
      }
    })()
  }

  return {
    async counted(published) {
      const until = performance.now() + TIMEOUT_MS
      while (counts.all < published && performance.now() < until) await delay(10)
      return { ...counts }
    },
    latency: () => latency.percentiles(),
    async [Symbol.asyncDispose]() {
      for (const subscription of Object.values(subscriptions)) await subscription[Symbol.asyncDispose]()
    }
  }
}
