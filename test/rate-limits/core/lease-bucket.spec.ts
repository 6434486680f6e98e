import assert from 'node:assert/strict'
import { TERM } from '../../../protocols/rate-limits/constants.ts'
import type { Grant } from '../../../protocols/rate-limits/messages.ts'
import { LeaseBucket } from '../../../src/rate-limits/core/lease-bucket.ts'
import type { LeaseEffect, LeaseInput } from '../../../src/rate-limits/core/lease-types.ts'
import { termOf } from '../../../src/rate-limits/core/quotas.ts'
import { seeded } from '../../base/core/seeded.ts'
import { seedTiers } from '../../kit/seed-tiers.ts'
import { DRIFT, excess, LeaseWorld, type Node } from './lease-world.ts'

/** SEED=n replays one seed. */
const only = process.env.SEED === undefined ? undefined : Number(process.env.SEED)
const SEEDS = only === undefined ? Array.from({ length: 200 }, (_, i) => i + 1) : [only]
const KEYS = ['', 'a', 'b']

/** Runs one seed: idle periods and demand spikes, with `trouble` in between. */
function play(seed: number, sides: number, trouble: (world: LeaseWorld) => void): number {
  const random = seeded(seed)
  const capacity = 1 + Math.floor(random() * 100)
  // A limit that hardly refills shows any token that is granted twice.
  const refillRate = capacity / (random() < 0.3 ? 86_400 : 1 + random() * 10)
  const definition = { capacity, refillRate, burst: random() < 0.5 ? 0 : Math.floor((random() * capacity) / 2) }
  const most = capacity + definition.burst
  const world = new LeaseWorld(random, definition, 2 + Math.floor(random() * 4))
  world.loss = [0, 0, 0.05, 0.3][world.below(4)]!
  world.late = [0, 0.002, 0.02][world.below(3)]!
  world.detection = [100, 1_000, 8_000][world.below(3)]!
  const call = (): void => {
    const node = world.nodes[world.below(world.nodes.length)]!
    const tokens = 1 + world.below(Math.min(most, random() < 0.1 ? most : 10))
    const ticket = world.acquire(node, KEYS[world.below(KEYS.length)]!, tokens, random() < 0.3)
    if (random() < 0.3) world.after(world.between(0, 3_000), () => world.cancel(node, ticket))
  }
  const rush = (): void => {
    const pace = world.between(2, 50)
    for (let at = world.between(300, 5_000); at > 0; at -= pace) world.after(at, call)
    world.after(world.between(1_000, 15_000), rush)
  }
  world.after(0, rush)
  const worry = (): void => {
    trouble(world)
    world.after(random() < 0.5 ? world.between(100, 4_000) : world.between(1_000, 15_000), worry)
  }
  // All nodes know each other by then.
  world.after(world.between(3_000, 10_000), worry)
  world.run(60_000)
  const rate = refillRate * (1 + DRIFT)
  // A node whose share is less than one token may still collect one.
  const rounding = most < world.nodes.length ? world.nodes.length - 1 : 0
  const bound =
    sides * (most + (rate * termOf(definition) * (1 + 3 * DRIFT)) / 1_000) * 1.001 + rounding + world.resets * most
  for (const key of KEYS) {
    const over = excess(world.ended, key, sides * rate)
    assert.ok(over <= bound, `seed ${seed}, key '${key}': ${over} tokens where ${bound} may be`)
  }
  return world.ended.filter(({ granted }) => granted).length
}

function anyGroups(world: LeaseWorld): Map<string, number> {
  const groups = 1 + world.below(3)
  return new Map(world.nodes.map(({ peer }) => [peer, world.below(groups)]))
}

describe('core/flow/lease-bucket', () => {
  for (const { seeds, label } of seedTiers(SEEDS, 4)) {
    it(`never grants more than the bound through loss, delay and partitions ${label}`, () => {
      let granted = 0
      for (const seed of seeds) {
        granted += play(seed, 1, (world) => (world.below(3) === 0 ? world.heal() : world.part(anyGroups(world))))
      }
      assert.ok(granted > seeds.length * 50, `hardly anything was granted: ${granted}`)
    })

    it(`stays within the bound through crashes and restarts without partitions ${label}`, () => {
      for (const seed of seeds) {
        play(seed, 1, (world) => {
          const node = world.nodes[world.below(world.nodes.length)]!
          // The limit resets if no node survives.
          const survives = world.nodes.some(
            (other) => other !== node && other.up && !other.leaving && other.machine.isReady
          )
          if (!node.up) world.restart(node)
          else if (survives && world.below(2) === 0) world.crash(node)
          else if (survives) world.leave(node)
        })
      }
    })

    it(`stays within the bound when the larger side of a partition is deployed ${label}`, () => {
      for (const seed of seeds) {
        let partedAt: number | undefined
        play(seed, 1, (world) => {
          const side = world.nodes.slice(1)
          if (partedAt === undefined) world.part(new Map([[world.nodes[0]!.peer, 1]]))
          partedAt ??= world.now
          // A node that has not seen the failure yet has nothing to pass on.
          if (side.length < 2 || world.now < partedAt + world.detection + 1_000) return
          const stopped = side.find(({ up }) => !up)
          if (stopped !== undefined) world.restart(stopped)
          else if (side.every(({ leaving, machine }) => !leaving && machine.isReady))
            world.leave(side.reduce((oldest, node) => (node.life < oldest.life ? node : oldest)))
        })
      }
    })

    it(`stays within the bound per side when nodes restart during a partition ${label}`, () => {
      for (const seed of seeds) {
        let parted = false
        play(seed, 2, (world) => {
          if (!parted) world.part(new Map(world.nodes.map(({ peer }, i) => [peer, i % 2])))
          parted = true
          const node = world.nodes[world.below(world.nodes.length)]!
          if (node.up) world.crash(node)
          else world.restart(node)
        })
      }
    })
  }

  describe('of three nodes', () => {
    const definition = { capacity: 30, refillRate: 30, burst: 0 }
    const granted = (world: LeaseWorld, since = 0): number =>
      world.ended.reduce((sum, { at, tokens, granted }) => sum + (granted && at >= since ? tokens : 0), 0)

    /** Requests tokens one at a time, starting at 5 s. */
    function greedy(world: LeaseWorld, node: Node): void {
      const more = (): void => {
        for (let i = 0; i < 10; i++) world.acquire(node, '', 1, true)
        world.after(100, more)
      }
      more()
    }

    it('grants the full rate to any node', () => {
      const world = new LeaseWorld(seeded(1), definition, 3)
      world.late = 0
      world.run(5_000)
      for (const node of world.nodes) greedy(world, node)
      world.run(25_000)
      const total = granted(world)
      assert.ok(total >= 0.95 * (30 + 20 * 30) && total <= 30 + 20 * 30 + 1, `${total} granted`)
      for (const { peer } of world.nodes) {
        const own = world.ended.filter((one) => one.peer === peer && one.granted).length
        assert.ok(own > total / 6, `${peer} got ${own} of ${total}`)
      }
    })

    it('answers a request that is made before any node has settled', () => {
      const world = new LeaseWorld(seeded(1), { ...definition, refillRate: 1e-6 }, 3)
      for (const node of world.nodes) world.acquire(node, '', 1, false)
      world.run(5_000)
      assert.deepEqual(
        world.ended.map(({ granted }) => granted),
        [true, true, true]
      )
    })

    it('grants exactly the quota while its nodes restart in turn', () => {
      for (const seed of SEEDS.slice(0, 20)) {
        const world = new LeaseWorld(seeded(seed), { ...definition, refillRate: 1e-6 }, 3)
        world.late = 0
        world.run(2_000)
        for (const [i, node] of [...world.nodes, ...world.nodes].entries()) {
          const caller = world.nodes[(i + 1 + world.below(2)) % 3]!
          for (let calls = 0; calls < 4; calls++)
            world.after(world.between(0, 800), () => world.acquire(caller, '', 1, false))
          world.after(world.between(0, 300), () => world.leave(node))
          world.run(world.now + 2_000)
          world.restart(node)
          for (let calls = 0; calls < 2; calls++) world.acquire(world.nodes[world.below(3)]!, '', 1, false)
          world.run(world.now + 2_000)
        }
        assert.deepEqual([granted(world), world.ended.length], [30, 36], `seed ${seed}`)
      }
    })

    it('starts with full capacity when the nodes join together [slow]', () => {
      for (const seed of SEEDS) {
        const world = new LeaseWorld(seeded(seed), { ...definition, refillRate: 1e-6 }, 3)
        world.late = 0
        world.run(5_000)
        for (let i = 0; i < 60; i++) world.acquire(world.nodes[i % 3]!, '', 1, true)
        world.run(10_000)
        assert.equal(granted(world), 30, `seed ${seed}`)
      }
    })

    it('lets one node use the shares of idle nodes', () => {
      const world = new LeaseWorld(seeded(2), definition, 3)
      world.late = 0
      world.run(5_000)
      greedy(world, world.nodes[1]!)
      world.run(15_000)
      assert.ok(granted(world) >= 0.9 * (30 + 10 * 30), `${granted(world)} granted`)
    })

    it("gives each side of a partition its nodes' shares", () => {
      const world = new LeaseWorld(seeded(3), definition, 3)
      world.late = 0
      world.run(5_000)
      for (const node of world.nodes) greedy(world, node)
      world.part(new Map(world.nodes.map(({ peer }, i) => [peer, i === 0 ? 0 : 1])))
      world.run(20_000)
      const since = (peer: string) =>
        world.ended.filter((one) => one.peer === peer && one.granted && one.at > 20_000).length
      world.run(40_000)
      const [alone, ...together] = world.nodes.map(({ peer }) => since(peer))
      assert.ok(Math.abs(alone! - 200) < 20, `alone: ${alone}`)
      assert.ok(Math.abs(together[0]! + together[1]! - 400) < 40, `together: ${together}`)
    })

    it('keeps the remaining shares if the owner dies, and the full rate if it leaves', () => {
      for (const how of ['crash', 'leave'] as const) {
        const world = new LeaseWorld(seeded(4), definition, 3)
        world.late = 0
        world.run(5_000)
        // The owner is the node that receives the requests.
        for (const node of world.nodes) greedy(world, node)
        for (const victim of world.nodes.slice(0, 2)) world[how](victim)
        world.run(30_000)
        const since = world.now
        world.run(50_000)
        const expected = how === 'crash' ? 200 : 600
        assert.ok(Math.abs(granted(world, since) - expected) <= expected / 10, `${how}: ${granted(world, since)}`)
      }
    })

    it('does not let a small request overtake a large one', () => {
      const world = new LeaseWorld(seeded(5), definition, 3)
      world.run(5_000)
      for (const node of world.nodes) greedy(world, node)
      world.run(8_000)
      const whole = world.nodes.map((node) => world.acquire(node, '', 30, true))
      assert.equal(whole.length, 3)
      world.run(120_000)
      assert.equal(world.ended.filter(({ tokens }) => tokens === 30).length, 3)
    })
  })

  const bounds = { keys: 3, waiting: 8, waitingPerKey: 3, forgetAfter: 600_000, wallTime: () => 0 }

  /** The machine of node `b`, as a function from inputs to effects. */
  function machineOf(refillRate: number): (input: LeaseInput, now: number) => LeaseEffect[] {
    const definition = { capacity: 10, refillRate, burst: 0 }
    const machine = new LeaseBucket({ self: 'b', life: 1, id: 'limit', definition, ...bounds }, 0)
    return (input, now) => {
      const effects: LeaseEffect[] = []
      machine.handle(input, now, effects)
      return effects
    }
  }

  it('reports the key limit, even to waiting requests, until a bucket is full again', () => {
    const tell = machineOf(1)
    tell({ kind: 'settle' }, 0)
    const ends = [1, 2, 3, 4, 5, 6].map((ticket) =>
      tell({ kind: 'acquire', ticket, key: `${ticket}`, tokens: 1, wait: ticket === 5 }, ticket === 6 ? 1_000 : 0).map(
        (effect) => (effect.kind === 'end' ? effect.granted : effect.kind)
      )
    )
    assert.deepEqual(ends, [[true], [true], [true], ['full'], ['full'], [true]])
  })

  describe('that leases from another owner', () => {
    const asksOf = (effects: LeaseEffect[]) =>
      effects.flatMap((it) => (it.kind === 'send' && it.message.kind === 'report' ? it.message.asks : []))
    const endsOf = (effects: LeaseEffect[]) =>
      effects.flatMap((it) => (it.kind === 'end' ? [[it.ticket, it.granted, it.remaining]] : []))

    /** Node `b` in a session with the owner `a`, which it has asked for 2 tokens at 1,000 ms. */
    function ofAnother() {
      const tell = machineOf(10)
      const [opening] = tell({ kind: 'sharer', peer: 'a', life: 0, since: 0 }, 0)
      assert.ok(opening?.kind === 'send' && opening.message.kind === 'report')
      const header = { kind: 'update', id: 'limit', session: opening.message.session, ack: 1, reach: 10 } as const
      let seq = 0
      const update = (grants: Grant[], now: number, { from = 'a', ...changes } = {}) => {
        const message = { ...header, seq: ++seq, departed: [], buckets: [], rest: 0, grants, ...changes }
        return tell({ kind: 'message', from, message }, now)
      }
      const acquire = (ticket: number, tokens: number, wait: boolean, now: number, key = '') =>
        tell({ kind: 'acquire', ticket, key, tokens, wait }, now)
      update([], 1)
      tell({ kind: 'settle' }, 2)
      return { tell, update, acquire, asked: asksOf(acquire(1, 2, true, 1_000)) }
    }
    const GRANT = { key: '', number: 1, tokens: 5, until: 1_000 + TERM, remaining: 1 }

    it('spends only the tokens that it was granted', () => {
      const { update, acquire, asked } = ofAnother()
      assert.deepEqual(asked, [{ key: '', number: 1, needs: [2], ahead: 0, patient: false }])
      assert.deepEqual(endsOf(update([GRANT], 1_100)), [[1, true, 4]])
      assert.deepEqual(endsOf(acquire(2, 3, true, 1_000 + TERM - 1)), [[2, true, 1]])
      assert.equal(asksOf(acquire(3, 1, true, 1_000 + TERM - 1)).length, 1)
    })

    it('does not spend an expired lease, however late the grant arrives', () => {
      const { update, acquire } = ofAnother()
      update([GRANT], 1_100)
      assert.equal(asksOf(acquire(2, 3, false, 1_000 + TERM)).length, 1)
      const effects = update([{ ...GRANT, number: 2 }], 1_000 + TERM)
      assert.deepEqual([endsOf(effects), asksOf(effects).length], [[], 1])
    })

    it('ignores grants from other nodes, from other sessions and after a lost frame', () => {
      for (const changes of [{ from: 'c' }, { session: 1 }, { seq: 3 }])
        assert.deepEqual(endsOf(ofAnother().update([GRANT], 1_100, changes)), [])
    })

    it('refuses a request behind a waiting one only once the owner has lacked the tokens', () => {
      const { update, acquire } = ofAnother()
      assert.deepEqual(endsOf(acquire(2, 1, false, 1_001)), [])
      const effects = update([{ ...GRANT, tokens: 0 }], 1_100)
      assert.deepEqual([endsOf(effects), asksOf(effects)[0]?.patient], [[[2, false, 1]], true])
      assert.deepEqual(endsOf(acquire(3, 1, false, 1_101)), [[3, false, 1]])
    })

    it('answers its requests from its own share after it has taken over from a silent owner', () => {
      const { tell, acquire } = ofAnother()
      acquire(2, 1, false, 1_100)
      assert.deepEqual(endsOf(tell({ kind: 'tick' }, 5_000)), [])
      assert.deepEqual(endsOf(tell({ kind: 'gone', peer: 'a', left: false }, 6_000)), [
        [1, true, 3],
        [2, true, 2]
      ])
    })

    it('limits the number of waiters for each key', () => {
      const { acquire } = ofAnother()
      const effects = [2, 3, 4].flatMap((ticket) => acquire(ticket, 1, true, 1_100))
      assert.deepEqual(effects, [{ kind: 'full', ticket: 4, of: 'waiting' }])
      assert.equal(asksOf(acquire(5, 1, true, 1_100, 'other')).length, 1)
    })
  })
})
