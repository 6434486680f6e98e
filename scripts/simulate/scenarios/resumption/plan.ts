/** Draws the calls and faults of a run. All times are in ms. */

import type { ProtectionOptions } from '../../../../src/base/core/protection.ts'
import type { MeshOptions } from '../../../../src/testing/index.ts'
import type { SeededRandom } from '../../seeded-random.ts'

export const NODES: readonly number[] = [0, 1, 2]
/** The only node that changes its address. Two nodes that move at once have no address at which to meet. */
const LAPTOP = 0
/** The default of `limits.resumeTimeout`. */
const MAX_OUTAGE_MS = 60_000
/** The time before an episode's first fault in which calls begin. */
export const LEAD_MS = 2_000
/** Leaves room in the default timeout for a stall that is too short to be noticed. */
export const MAX_WORK_MS = 2_000

export interface CallPlan {
  readonly id: number
  readonly kind: string
  readonly from: number
  readonly to: number
  /** The start, relative to the episode's first fault. */
  readonly at: number
  /** The bytes of each part, message or item. A call without parts takes the first. */
  readonly sizes: readonly number[]
  /** The total time that the producer and the consumer spend on the parts. */
  readonly produceMs: number
  readonly consumeMs: number
  readonly protection: ProtectionOptions
}

export interface Fault {
  readonly kind: (typeof FAULTS)[number]
  readonly node: number
  readonly ms: number
  /** The time until the episode's next fault. */
  readonly gap: number
}

/** Faults in quick succession, which together last no longer than the longest outage, and the calls around them. */
export interface Episode {
  readonly faults: readonly Fault[]
  readonly calls: readonly CallPlan[]
}

export interface Plan {
  readonly network: Omit<MeshOptions, 'nodes'> & Required<Pick<MeshOptions, 'latency' | 'transports'>>
  readonly episodes: readonly Episode[]
}

const INSTANT = ['reset', 'reset of an opening', 'move'] as const
const LASTING = ['outage', 'cut pair', 'one-way outage', 'pause', 'move in an outage', 'move in a pause'] as const
const RESTARTS = ['kill', 'power loss', 'restart in an outage'] as const
const FAULTS = [...INSTANT, ...LASTING, ...RESTARTS] as const

export function drawPlan(chance: SeededRandom, kinds: readonly string[]): Plan {
  const latency = chance.magnitude(1, 60)
  let calls = 0
  return {
    network: {
      latency: [latency / 2, latency],
      fragmentation: chance.pick([0, 0.05, 0.5]),
      bandwidth: chance.pick([Number.POSITIVE_INFINITY, 5e6]),
      // With the longer timeout, the nodes give up a silent connection before their kernels do.
      timeout: chance.pick([5_000, 10_000]),
      transports: chance.pick([['tcp'], ['tcp', 'quic']] as const)
    },
    episodes: Array.from({ length: chance.happens(0.15) ? 2 : 1 }, () => {
      const faults = drawFaults(chance, latency)
      const draw = (): CallPlan => drawCall(chance, calls++, chance.pick(kinds), faults, latency)
      return { faults, calls: Array.from({ length: 3 + chance.below(6) }, draw) }
    })
  }
}

function drawFaults(chance: SeededRandom, latency: number): Fault[] {
  const faults: Fault[] = []
  let left = MAX_OUTAGE_MS
  do {
    const group = chance.happens(0.1) ? RESTARTS : chance.pick([INSTANT, LASTING])
    const kind = chance.pick(group)
    const longest = chance.pick([2_000, 8_000, 8_000, 15_000, 15_000, 1.5 * MAX_OUTAGE_MS])
    const ms = group === INSTANT ? 0 : Math.min(left, chance.between(0, longest))
    const gap = chance.between(0, chance.pick([0, 12 * latency, 2_000]))
    faults.push({ kind, node: kind.startsWith('move') ? LAPTOP : chance.pick([LAPTOP, ...NODES]), ms, gap })
    left -= ms + gap + LEAD_MS
  } while (left > LEAD_MS && chance.happens(0.55))
  return faults
}

function drawCall(chance: SeededRandom, id: number, kind: string, faults: readonly Fault[], latency: number): CallPlan {
  const { node } = chance.pick(faults)
  const [from, to] = chance.shuffled([node, chance.pick(NODES.filter((other) => other !== node))]) as [number, number]
  const end = faults.reduce((sum, { ms, gap }) => sum + ms + gap, 0)
  const [earliest, latest] = chance.pick([
    [-LEAD_MS, 0],
    [-8 * latency, 0],
    [0, end],
    [end, end + LEAD_MS]
  ] as const)
  const [sign, authenticate, encrypt] = [0.03, 0.1, 0.25].map((share) => chance.happens(share))
  return {
    id,
    kind,
    from,
    to,
    at: chance.between(earliest, latest),
    sizes: drawSizes(chance),
    produceMs: chance.pick([0, chance.between(0, MAX_WORK_MS), MAX_WORK_MS]),
    consumeMs: chance.pick([0, chance.between(0, MAX_WORK_MS)]),
    protection: { sign, authenticate, encrypt }
  }
}

/** Some calls exceed a stream's window of 1 MiB or 64 parts. */
function drawSizes(chance: SeededRandom): number[] {
  const draw = (length: number, least: number, most: number): number[] =>
    Array.from({ length }, () => Math.floor(chance.magnitude(least, most)))
  if (chance.happens(0.1)) return draw(1 + chance.below(4), 60_000, 1_200_000)
  return chance.happens(0.05) ? draw(80, 1, 100) : draw(1 + chance.below(10), 1, 20_000)
}
