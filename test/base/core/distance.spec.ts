import assert from 'node:assert/strict'
import { distanceBetween, isNearer, LAN_MS, type Location } from '../../../src/base/core/locality.ts'
import { type Disturbance, RoundTripFilter } from '../../../src/base/core/round-trip.ts'
import { seeded } from './seeded.ts'

const at = (peer: string, region?: string, zone?: string): Location => ({ peer, region, zone })

describe('distance', () => {
  const self = at('self', 'eu', 'a')

  it('ranks by labels, whatever was measured', () => {
    const ranked = [
      distanceBetween(self, self, undefined)!,
      distanceBetween(self, at('zone', 'eu', 'a'), 300)!,
      distanceBetween(self, at('region', 'eu', 'b'), 200)!,
      distanceBetween(self, at('abroad', 'us'), 0.2)!,
      distanceBetween(self, at('overseas', 'ap'), 160)!
    ]
    for (let i = 1; i < ranked.length; i++) assert.ok(isNearer(ranked[i - 1]!, ranked[i]!), `${ranked}`)
  })

  it('measures where either node has no region', () => {
    for (const [a, b] of [
      [self, at('plain')],
      [at('plain'), self]
    ] as const) {
      assert.deepEqual(
        [undefined, 0.1, 4, 160].map((rtt) => distanceBetween(a, b, rtt)),
        [undefined, LAN_MS, LAN_MS, 160]
      )
    }
  })

  it('counts similar distances as equal', () => {
    assert.deepEqual([isNearer(150, 170), isNearer(LAN_MS, 20), isNearer(20, 160)], [false, true, true])
  })
})

describe('RoundTripFilter', () => {
  /** Feeds a sample a second, and returns the estimates. */
  function feeder(): (seconds: number, sample: () => number, disturbance?: Disturbance) => number[] {
    const filter = new RoundTripFilter()
    let now = 0
    return (seconds, sample, disturbance) =>
      Array.from({ length: seconds }, () => {
        filter.add(sample(), (now += 1_000), disturbance)
        return filter.ms!
      })
  }

  function eachSeed(title: string, scenario: (random: () => number, seed: string) => void): void {
    it(title, () => {
      for (let seed = 1; seed <= 50; seed++) scenario(seeded(seed), `seed ${seed}`)
    })
  }

  eachSeed('keeps a LAN peer near through ten minutes of a busy CPU', (random, seed) => {
    const feed = feeder()
    feed(5, () => 0.3)
    const estimates = feed(600, () => 0.3 + (random() < 0.15 ? 3 : 200) * random(), 'cpu')
    assert.ok(!isNearer(LAN_MS, Math.max(...estimates)), seed)
  })

  eachSeed('keeps two paths with the same delay and heavy jitter equal', (random, seed) => {
    const [a, b] = [feeder(), feeder()].map((feed) => feed(600, () => 160 - 60 * Math.log(1 - random())).slice(8))
    const unequal = a!.filter((ms, i) => isNearer(ms, b![i]!) || isNearer(b![i]!, ms))
    assert.ok(unequal.length <= 2, `${seed}: ${unequal.length} s`)
  })

  eachSeed('follows a longer path within eight samples, and a shorter one at once', (random, seed) => {
    for (const disturbance of ['none', 'cpu'] as const) {
      const feed = feeder()
      feed(60, () => 0.3 + random())
      assert.ok(feed(8, () => 160 + 20 * random(), disturbance).at(-1)! >= 160, seed)
      assert.deepEqual(
        feed(1, () => 20),
        [20]
      )
    }
  })

  it('does not take the standing queue of a transfer for distance', () => {
    const feed = feeder()
    feed(5, () => 1)
    assert.equal(feed(100, () => 80, 'backlog').at(-1), 1)
  })

  it('settles at once on a LAN, and otherwise when three samples agree', () => {
    const settledAfter = (...samples: number[]): number => {
      const filter = new RoundTripFilter()
      for (const [i, ms] of samples.entries()) if (!filter.isSettled) filter.add(ms, 250 * i)
      return filter.samples
    }
    assert.deepEqual([settledAfter(0.4), settledAfter(161, 165, 160), settledAfter(300, 90, 40, 2)], [1, 3, 4])
    assert.equal(settledAfter(84, 51, 58, 28, 2), 5)
  })
})

describe('the bounds of a round trip', () => {
  const estimates = (samples: readonly number[], disturbance: 'cpu' | 'backlog') => {
    const filter = new RoundTripFilter()
    filter.add(1, 0)
    for (const [i, ms] of samples.entries()) filter.add(ms, 1_000 * (i + 1), disturbance)
    return [filter.ms, filter.bound('lower'), filter.bound('upper')]
  }
  const far = [170, 230, 180, 260, 190, 175, 240, 185]

  it('show a longer path through the noise of a busy CPU', () => assert.deepEqual(estimates(far, 'cpu'), [1, 150, 190]))

  it('take neither jitter nor a queue for a longer path', () => {
    assert.deepEqual(estimates([30, 90, 140, 60, 80, 120, 45, 100], 'cpu'), [1, 1, 90])
    assert.deepEqual(estimates(far, 'backlog'), [1, 1, 190])
  })
})
