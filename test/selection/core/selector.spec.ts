import assert from 'node:assert/strict'
import { distanceOf } from '../../../src/selection/core/distance.ts'
import {
  LARGE,
  type Path,
  type Scenario,
  SMALL,
  scenarioOf,
  type Traffic,
  type Transport
} from '../../../src/selection/core/scenario.ts'
import { TransportSelector } from '../../../src/selection/core/selector.ts'
import { seeded } from '../../base/core/seeded.ts'

const traffic: Traffic = { size: 100, latency: 'interactive', consistency: 'causal' }
const bulk: Traffic = { ...traffic, size: 2 ** 20 }
const near: Path = { distance: 'near', lossy: false }

/** One row per scenario, plus variants that each change one criterion. */
const MATRIX: [Partial<Traffic & Path>, Scenario['name']][] = [
  [{}, 'cluster'],
  [{ size: LARGE }, 'cluster'],
  [{ consistency: 'strong' }, 'cluster'],
  [{ distance: 'region' }, 'cluster'],
  [{ distance: 'far' }, 'distant'],
  [{ size: LARGE + 1 }, 'bulk'],
  [{ size: LARGE + 1, distance: 'far', lossy: true }, 'bulk'],
  [{ latency: 'realtime' }, 'real-time'],
  [{ latency: 'realtime', distance: 'region' }, 'real-time'],
  [{ latency: 'realtime', lossy: true }, 'real-time'],
  [{ latency: 'realtime', size: SMALL + 1 }, 'cluster'],
  [{ latency: 'realtime', distance: 'far' }, 'real-time'],
  [{ latency: 'realtime', consistency: 'strong' }, 'cluster'],
  [{ lossy: true }, 'edge'],
  [{ lossy: true, distance: 'far' }, 'edge'],
  [{ lossy: true, size: LARGE + 1 }, 'bulk']
]

function selector(...transports: Transport[]): TransportSelector {
  const made = new TransportSelector()
  for (const transport of transports) made.offer(transport)
  return made
}

function trip(at: TransportSelector, transport: Transport, ms: number, times = 32): void {
  for (let i = 0; i < times; i++) at.recordRoundTrip(transport, ms)
}

describe('the transport selection matrix', () => {
  for (const [given, name] of MATRIX) {
    it(`classifies ${JSON.stringify(given)} as ${name}`, () => {
      assert.equal(scenarioOf({ ...traffic, ...given }, { ...near, ...given }).name, name)
    })
  }

  it('uses the greater of the labelled and the measured distance', () => {
    assert.equal(distanceOf(1, true, 0.3), 'near')
    assert.equal(distanceOf(1, true, 80), 'far')
    assert.equal(distanceOf(3, true, 0.3), 'far')
    assert.equal(distanceOf(2, true, undefined), 'region')
    assert.equal(distanceOf(3, false, 0.3), 'near')
    assert.equal(distanceOf(3, false, 10), 'region')
  })
})

describe('the transport selector', () => {
  it('makes no choice before any transport is measured', () => {
    const at = selector('tcp', 'quic')
    assert.equal(at.choose(traffic, near, 0), undefined)
    trip(at, 'tcp', 1)
    assert.equal(at.choose(traffic, near, 0), 'tcp')
  })

  it('follows the matrix order among equal transports', () => {
    const at = selector('tcp', 'quic', 'datagram')
    for (const transport of ['tcp', 'quic', 'datagram'] as const) trip(at, transport, 1)
    assert.equal(at.choose(traffic, near, 0), 'tcp')
    assert.equal(at.choose({ ...traffic, latency: 'realtime' }, near, 0), 'datagram')
    assert.equal(at.choose(traffic, { ...near, lossy: true }, 0), 'quic')
    assert.equal(at.choose(traffic, { ...near, distance: 'far' }, 0), 'quic')
    at.withdraw('datagram')
    assert.equal(at.choose({ ...traffic, latency: 'realtime' }, near, 0), 'quic')
  })

  it('switches only to a clearly better transport', () => {
    const at = selector('tcp', 'quic')
    trip(at, 'tcp', 45)
    trip(at, 'quic', 50)
    const far: Path = { distance: 'far', lossy: false }
    assert.equal(at.choose(traffic, far, 0), 'quic')
    trip(at, 'tcp', 35)
    assert.equal(at.choose(traffic, far, 1_000), 'quic')
    assert.equal(at.choose(traffic, far, 6_000), 'tcp')
    assert.equal(at.explain(traffic, far, 6_000).runnersUp[0]?.transport, 'quic')
  })

  /**
   * Simulates bulk traffic at `rates` (MiB/s), polling like the path monitor. Returns the transports used and probed.
   */
  function load(at: TransportSelector, rates: Record<string, number>, ms: number) {
    const taken: (Transport | undefined)[] = []
    let bursts = 0
    for (let now = 250; now <= ms; now += 250) {
      const way = at.choose(bulk, near, now)!
      at.carried(way, (rates[way]! * 2 ** 20) / 4, 250, now)
      const unknown = at.nextToProbe(2 ** 20, now)
      if (unknown !== undefined) at.recordProbe(unknown, 2 ** 20, 1_000 / rates[unknown]!, now)
      if (unknown !== undefined) bursts++
      taken.push(way)
    }
    return { taken, bursts }
  }

  it('probes throughput and uses it to choose for bulk data', () => {
    const at = selector('tcp', 'quic')
    trip(at, 'tcp', 1)
    trip(at, 'quic', 5)
    const { taken, bursts } = load(at, { tcp: 50, quic: 100 }, 30_000)
    assert.deepEqual([taken[0], taken.at(-1), bursts], ['tcp', 'quic', 3])
    assert.equal(at.choose(traffic, near, 30_000), 'tcp')
    assert.match(at.explain(bulk, near, 30_000).reason, /100\.0 MiB\/s/)
    assert.match(at.explain(bulk, near, 30_000).runnersUp[0]!.reason, /50\.0 MiB\/s/)
  })

  it('sends no message over the slower transport, and probes it again when the result is stale', () => {
    const at = selector('tcp', 'quic')
    trip(at, 'tcp', 1)
    trip(at, 'quic', 1)
    const { taken, bursts } = load(at, { tcp: 50, quic: 10 }, 3_600_000)
    assert.deepEqual(new Set(taken), new Set(['tcp']))
    assert.equal(bursts, 18)
  })

  it('does not rely on a single bandwidth probe', () => {
    const at = selector('tcp', 'quic')
    trip(at, 'tcp', 1)
    trip(at, 'quic', 1)
    const found = [170, 40, 160]
    for (let now = 250; now <= 60_000; now += 250) {
      assert.equal(at.choose(bulk, near, now), 'tcp')
      at.carried('tcp', 25 * 2 ** 20, 250, now)
      const unknown = at.nextToProbe(2 ** 20, now)
      if (unknown !== undefined) at.recordProbe(unknown, 2 ** 20, 1_000 / found.shift()!, now)
    }
    assert.deepEqual(found, [])
  })

  it('does not probe bandwidth under light traffic', () => {
    const at = selector('tcp', 'quic')
    trip(at, 'tcp', 1)
    trip(at, 'quic', 1)
    for (let now = 250; now < 10_000; now += 250) {
      at.carried('tcp', 1_000, 250, now)
      assert.equal(at.nextToProbe(2 ** 20, now), undefined)
    }
  })

  it('leaves a failed transport immediately and returns with backoff once it answers', () => {
    const at = selector('tcp', 'quic')
    trip(at, 'tcp', 10)
    trip(at, 'quic', 1)
    assert.equal(at.choose(traffic, near, 0), 'quic')
    at.failed('quic', 0)
    assert.equal(at.choose(traffic, near, 0), 'tcp')
    assert.equal(at.choose(traffic, near, 6_000), 'tcp')
    assert.match(at.explain(traffic, near, 6_000).runnersUp[0]!.reason, /has not answered/)
    at.recordRoundTrip('quic', 1)
    assert.equal(at.choose(traffic, near, 1_999), 'tcp')
    assert.equal(at.choose(traffic, near, 6_000), 'quic')
    at.failed('quic', 6_000)
    assert.match(at.explain(traffic, near, 6_000).runnersUp[0]!.reason, /failed, next attempt in 4000 ms/)
  })

  it('detects packet loss from round-trip times', () => {
    const at = selector('tcp')
    trip(at, 'tcp', 20)
    assert.equal(at.lossy, false)
    at.recordRoundTrip('tcp', 225)
    assert.equal(at.lossy, true)
    trip(at, 'tcp', 20)
    assert.equal(at.lossy, false)
  })

  it('does not flap between equal transports with noisy round trips [slow]', () => {
    for (let seed = 1; seed <= 50; seed++) {
      const random = seeded(seed)
      const at = selector('tcp', 'quic')
      let changes = 0
      let last: Transport | undefined
      for (let now = 0; now < 600_000; now += 250) {
        // Roughly log-normal, with a median of 10 ms and a 99th percentile of 30 ms.
        for (const transport of ['tcp', 'quic'] as const)
          at.recordRoundTrip(transport, 10 * Math.exp(random() + random() + random() - 1.5))
        const chosen = at.choose(traffic, near, now)
        if (last !== undefined && chosen !== last) changes++
        last = chosen
      }
      assert.ok(changes <= 6, `seed ${seed}: ${changes} changes in ten minutes`)
    }
  })
})
