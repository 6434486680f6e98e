/** Runs idle nodes, and prints where they keep repeating timers that are not aligned to whole seconds. */

import { systemClock } from '../../src/system/clock.ts'

/** Added to every aligned delay, so that it is recognized however late its timer fires. */
const MARK = 2 ** -10
/** A timer that repeats more rarely does not matter. */
const MAX_PERIOD_MS = 60_000
/** The least seconds of the observation, in which every frequent timer repeats. */
const SECONDS = 4

const align = systemClock.align!
systemClock.align = (period) => align(period) + (period % 1_000 === 0 ? MARK : 0)

/** The pending timers that repeat out of step, each with the place that has set it. */
const unaligned = new Map<{ _destroyed?: boolean }, string>()
let firing: string | undefined

for (const name of ['setTimeout', 'setInterval'] as const) {
  const set = globalThis[name]
  const watched = (run: (...args: unknown[]) => void, ms = 0, ...args: unknown[]): NodeJS.Timeout => {
    const place = new Error().stack!.split('\n').find((line, i) => i > 1 && !line.includes('system/clock.ts'))!
    const fire = (): void => {
      firing = place
      run(...args)
      firing = undefined
    }
    const timer = set(fire, ms)
    const repeats = name === 'setInterval' || firing === place
    // Membership computes the time of its tick itself, so its delay has no mark.
    if (place.includes('membership/driver.ts')) return timer
    if (repeats && ms < MAX_PERIOD_MS && ms % 1 !== MARK) unaligned.set(timer as object, place.trim())
    return timer
  }
  Object.assign(globalThis, { [name]: watched })
}

const { createNode } = await import('../../src/index.ts')
const listen = ['/ip4/127.0.0.1/tcp/0']
const nodes = [await createNode({ listen }), await createNode({ listen, dataDir: process.argv[2] })]
for (const overlay of [{ type: 'full-mesh' }, { type: 'hyparview' }] as const) {
  const seed = await createNode({ listen, overlay })
  const joiner = await createNode({ listen, overlay, bootstrap: seed.multiaddrs })
  await joiner.ready()
  nodes.push(seed, joiner)
}
for (const node of nodes.slice(1)) await (await node.agent('worker', { receive: () => {} })).subscribe('news').ready

// Timers that the start has set may repeat for a while, so the observation goes on until none is left.
const pending = (): string[] => [...unaligned].filter(([timer]) => !timer._destroyed).map(([, place]) => place)
let remaining: string[] = []
for (let second = 0; second < 10 * SECONDS && (second < SECONDS || remaining.length > 0); second++) {
  await new Promise<void>((resolve) => systemClock.after(systemClock.align!(1_000), resolve))
  remaining = pending()
}
console.log(JSON.stringify([...new Set(remaining)]))
await Promise.all(nodes.map((node) => node.stop()))
