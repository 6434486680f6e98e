/**
 * The standard `process_…` and `nodejs_…` metrics, shared by the nodes of a process and collected only while one of
 * them serves metrics.
 *
 * prom-client's `collectDefaultMetrics()` starts an event loop monitor and a collector observer that cannot be stopped.
 * Those two are therefore implemented here. The other collectors run only when read, and come from the package's files,
 * which is why its version is pinned.
 */

import { constants, monitorEventLoopDelay, PerformanceObserver } from 'node:perf_hooks'
import { Gauge, Histogram, Registry } from 'prom-client'
import heapSizeAndUsed from 'prom-client/lib/metrics/heapSizeAndUsed.js'
import heapSpacesSizeAndUsed from 'prom-client/lib/metrics/heapSpacesSizeAndUsed.js'
import osMemoryHeap from 'prom-client/lib/metrics/osMemoryHeap.js'
import processCpuTotal from 'prom-client/lib/metrics/processCpuTotal.js'
import processHandles from 'prom-client/lib/metrics/processHandles.js'
import processMaxFileDescriptors from 'prom-client/lib/metrics/processMaxFileDescriptors.js'
import processOpenFileDescriptors from 'prom-client/lib/metrics/processOpenFileDescriptors.js'
import processRequests from 'prom-client/lib/metrics/processRequests.js'
import processResources from 'prom-client/lib/metrics/processResources.js'
import processStartTime from 'prom-client/lib/metrics/processStartTime.js'
import version from 'prom-client/lib/metrics/version.js'

export interface ProcessMetrics {
  read(): ReturnType<Registry['getMetricsAsJSON']>
  /** Collection ends with the last user's release. Later calls are ignored. */
  release(): void
}

const PASSIVE_COLLECTORS: ((registry: Registry) => void)[] = [
  processCpuTotal,
  processStartTime,
  osMemoryHeap,
  processOpenFileDescriptors,
  processMaxFileDescriptors,
  processResources,
  processHandles,
  processRequests,
  heapSizeAndUsed,
  heapSpacesSizeAndUsed,
  version
]
/** The resolution and the buckets are prom-client's, so that common dashboards read the values correctly. */
const LOOP_RESOLUTION_MS = 10
const GC_BUCKETS = [0.001, 0.01, 0.1, 1, 2, 5]
const GC_KINDS: Readonly<Record<number, string>> = {
  [constants.NODE_PERFORMANCE_GC_MAJOR]: 'major',
  [constants.NODE_PERFORMANCE_GC_MINOR]: 'minor',
  [constants.NODE_PERFORMANCE_GC_INCREMENTAL]: 'incremental',
  [constants.NODE_PERFORMANCE_GC_WEAKCB]: 'weakcb'
}

const registry = new Registry()
const registers = [registry]
for (const register of PASSIVE_COLLECTORS) register(registry)

const loopDelay = monitorEventLoopDelay({ resolution: LOOP_RESOLUTION_MS })
const loopStatistics = [
  loopStatistic('min', 'Shortest', () => loopDelay.min),
  loopStatistic('max', 'Longest', () => loopDelay.max),
  loopStatistic('mean', 'Mean', () => loopDelay.mean),
  loopStatistic('stddev', 'Standard deviation of the', () => loopDelay.stddev),
  ...[50, 90, 99].map((p) => loopStatistic(`p${p}`, `${p}th percentile of the`, () => loopDelay.percentile(p)))
]
const lag = new Gauge({
  name: 'nodejs_eventloop_lag_seconds',
  help: 'Time that a callback waited for the event loop after the previous scrape.',
  registers
})

const gcDurations = new Histogram({
  name: 'nodejs_gc_duration_seconds',
  help: 'Duration of garbage collections.',
  labelNames: ['kind'],
  buckets: GC_BUCKETS,
  registers
})
const gcObserver = new PerformanceObserver((list) => {
  for (const entry of list.getEntries()) {
    const { kind } = Reflect.get(entry, 'detail') as { kind: number }
    gcDurations.observe({ kind: GC_KINDS[kind] ?? 'other' }, entry.duration / 1_000)
  }
})

const users = new Set<ProcessMetrics>()

export function watchProcess(): ProcessMetrics {
  if (users.size === 0) {
    loopDelay.reset()
    loopDelay.enable()
    gcObserver.observe({ entryTypes: ['gc'] })
  }
  const user: ProcessMetrics = {
    read,
    release: () => {
      if (!users.delete(user) || users.size > 0) return
      loopDelay.disable()
      gcObserver.disconnect()
    }
  }
  users.add(user)
  return user
}

function read(): ReturnType<ProcessMetrics['read']> {
  const began = performance.now()
  setImmediate(() => lag.set((performance.now() - began) / 1_000))
  for (const update of loopStatistics) update()
  loopDelay.reset()
  return registry.getMetricsAsJSON()
}

/** Registers a gauge and returns the function that updates it. */
function loopStatistic(name: string, description: string, nanoseconds: () => number): () => void {
  const help = `${description} event loop delay since the previous scrape.`
  const gauge = new Gauge({ name: `nodejs_eventloop_lag_${name}_seconds`, help, registers })
  return () => gauge.set(loopDelay.count === 0 ? 0 : nanoseconds() / 1e9)
}
