import assert from 'node:assert/strict'
import type { Node, RateLimitOptions } from '../../src/index.ts'
import { assemble } from '../../src/node/assemble.ts'
import { createMesh } from '../../src/testing/index.ts'
import { resolveSimulatedConfig } from '../../src/testing/node-config.ts'
import { World } from '../../src/testing/world.ts'

const ID = 'quota'
const DAILY = { capacity: 30, refillRate: 30 / 86_400, distributed: true }

function abandoned(rateLimitKeys: number): object {
  return { code: 'ERR_ABANDONED', details: { rateLimitKeys } }
}

/** Simulated hosts that bootstrap from `cloud`. Unlike in `createMesh`, a host without a disk restarts as a new node. */
class Hosts implements AsyncDisposable {
  readonly world = new World({ latency: [5, 20], disks: {} })
  readonly #running = new Map<string, { label: string; node: Node }>()
  readonly #disks: readonly string[]
  #starts = 0

  constructor(...disks: string[]) {
    this.#disks = disks
  }

  async start(host: string, options: RateLimitOptions | null = DAILY): Promise<void> {
    const { world } = this
    const hasDisk = this.#disks.includes(host)
    const label = hasDisk ? `${host}.disk` : `${host}.${++this.#starts}`
    const slot = await world.place(label)
    world.alias(host, label)
    const bootstrap = host === 'cloud' ? [] : ['/memory/cloud']
    const config = resolveSimulatedConfig({ name: host, listen: ['127.0.0.1:4001'], bootstrap, logger: false }, hasDisk)
    const node = await this.run(assemble(config, hasDisk ? slot : { ...slot, disk: undefined, marks: undefined }))
    this.#running.set(host, { label, node })
    if (options !== null) await this.run(node.rateLimits.create(ID, options).ready)
  }

  /** Takes up to `most` single tokens, and returns how many were granted. */
  take(host: string, key: string, most = 30): Promise<number> {
    const { rateLimits } = this.#running.get(host)!.node
    const calls = async (): Promise<number> => {
      let count = 0
      while (count < most && (await rateLimits.acquire(ID, 1, { key })).granted) count++
      return count
    }
    return this.run(calls())
  }

  /** Stops the hosts at the same time. */
  async stop(...hosts: string[]): Promise<void> {
    const stopping = hosts.map((host) => this.#running.get(host)!)
    const results = await this.run(Promise.allSettled(stopping.map(({ node }) => node.stop())))
    await this.advance(50)
    for (const { label } of stopping) this.world.crash(label)
    for (const host of hosts) this.#running.delete(host)
    for (const result of results) if (result.status === 'rejected') throw result.reason
  }

  crash(host: string): void {
    this.world.crash(this.label(host))
    this.#running.delete(host)
  }

  node(host: string): Node {
    return this.#running.get(host)!.node
  }

  label(host: string): string {
    return this.#running.get(host)!.label
  }

  run<T>(promise: Promise<T>): Promise<T> {
    return this.world.time.run(promise, 60_000)
  }

  advance(ms: number): Promise<void> {
    return this.world.time.advance(ms)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const { label } of this.#running.values()) this.world.resume(label)
    await this.run(Promise.all(this.#running.values().map(({ node }) => node.stop({ drain: false }))))
  }
}

describe('the graceful stop of a node without a disk', () => {
  for (const [disk, other] of [
    ['cloud', 'office'],
    ['office', 'cloud']
  ] as const) {
    it(`rejects if the ${other} host has granted tokens since the one with the disk stopped`, async () => {
      await using hosts = new Hosts(disk)
      for (const host of ['cloud', 'office']) await hosts.start(host)
      await hosts.take(other, 'ann', 1)
      await hosts.stop(disk)
      assert.equal(await hosts.take(other, 'ann'), 29)
      await assert.rejects(hosts.stop(other), abandoned(1))
    })
  }

  for (const order of [
    [['cloud'], ['office'], ['laptop']],
    [['office'], ['cloud'], ['laptop']],
    [['office', 'laptop'], ['cloud']],
    [['cloud', 'office', 'laptop']]
  ]) {
    it(`resolves if a disk has all the buckets, in the order ${order.join(' then ')}`, async () => {
      await using hosts = new Hosts('cloud')
      for (const host of ['cloud', 'office', 'laptop']) await hosts.start(host)
      await hosts.take('office', 'ann', 12)
      for (const group of order) await hosts.stop(...group)
      await hosts.start('cloud')
      assert.equal(await hosts.take('cloud', 'ann'), 18)
    })
  }

  it('rejects if the only other participant stops at the same time', async () => {
    await using hosts = new Hosts()
    for (const host of ['cloud', 'office']) await hosts.start(host)
    await hosts.take('office', 'ann')
    await assert.rejects(hosts.stop('cloud', 'office'), abandoned(1))
  })

  for (const asleep of [0, 20_000]) {
    it(`rejects if the only other participant has slept for ${asleep} ms`, async () => {
      await using hosts = new Hosts('laptop')
      for (const host of ['cloud', 'laptop']) await hosts.start(host)
      hosts.world.pause(hosts.label('laptop'))
      await hosts.advance(asleep)
      await hosts.take('cloud', 'bob', 1)
      await assert.rejects(hosts.stop('cloud'), abandoned(1))
    })
  }

  for (const [disk, other] of [
    ['cloud', 'office'],
    ['office', 'cloud']
  ] as const) {
    /** The host with the disk has applied the debits of two keys. */
    async function grantTwo(hosts: Hosts): Promise<void> {
      for (const host of ['cloud', 'office']) await hosts.start(host)
      await hosts.take(disk, 'ann', 1)
      await hosts.take(other, 'bob', 1)
    }

    it(`resolves if the ${disk} host has stored all the buckets and sleeps`, async () => {
      await using hosts = new Hosts(disk)
      await grantTwo(hosts)
      await hosts.advance(4_000)
      hosts.world.pause(hosts.label(disk))
      await hosts.advance(7_000)
      await hosts.stop(other)
      hosts.world.resume(hosts.label(disk))
      await hosts.start(other)
      await hosts.advance(15_000)
      assert.deepEqual([await hosts.take(other, 'ann'), await hosts.take(other, 'bob')], [29, 29])
    })

    it(`resolves if the ${disk} host has crashed long after the last grant`, async () => {
      await using hosts = new Hosts(disk)
      await grantTwo(hosts)
      await hosts.advance(60_000)
      hosts.crash(disk)
      await hosts.advance(7_000)
      await hosts.stop(other)
    })

    it(`rejects if the ${disk} host has crashed before it could store the buckets`, async () => {
      await using hosts = new Hosts(disk)
      await grantTwo(hosts)
      hosts.crash(disk)
      await hosts.advance(7_000)
      await assert.rejects(hosts.stop(other), abandoned(2))
    })

    it(`rejects if the ${disk} host has removed the limit`, async () => {
      await using hosts = new Hosts(disk)
      await grantTwo(hosts)
      hosts.node(disk).rateLimits.remove(ID)
      await hosts.advance(1_000)
      await assert.rejects(hosts.stop(other), abandoned(2))
    })
  }

  for (const asleep of [0, 20_000]) {
    it(`counts only the keys that were used after the host with the disk had slept for ${asleep} ms`, async () => {
      await using hosts = new Hosts('laptop')
      for (const host of ['cloud', 'laptop']) await hosts.start(host)
      for (const key of ['ann', 'bob', 'eve']) await hosts.take('cloud', key, 1)
      await hosts.advance(4_000)
      hosts.world.pause(hosts.label('laptop'))
      await hosts.advance(asleep)
      for (const key of ['bob', 'joe']) await hosts.take('cloud', key, 1)
      await assert.rejects(hosts.stop('cloud'), abandoned(2))
    })
  }

  it('rejects if a third host has granted tokens that the sleeping host with the disk lacks', async () => {
    await using hosts = new Hosts('laptop')
    const quota = { ...DAILY, capacity: 3_600, refillRate: 1 }
    for (const host of ['cloud', 'office', 'laptop']) await hosts.start(host, quota)
    hosts.world.pause(hosts.label('laptop'))
    // The owner goes on without the laptop before the office declares it dead.
    assert.ok((await hosts.run(hosts.node('cloud').rateLimits.acquire(ID, 600))).granted)
    await hosts.advance(20_000)
    await hosts.stop('cloud')
    await assert.rejects(hosts.stop('office'), abandoned(1))
  })

  it('rejects in a script that is the only participant, unless its buckets are local or soon full', async () => {
    await using hosts = new Hosts()
    await hosts.start('cloud', null)
    const script = async (options: RateLimitOptions): Promise<void> => {
      await hosts.start('script', options)
      for (const key of ['ann', 'bob']) await hosts.take('script', key)
      await hosts.stop('script')
    }
    await assert.rejects(script(DAILY), abandoned(2))
    await script({ ...DAILY, distributed: false })
    await script({ ...DAILY, refillRate: 30 / 60 })
  })

  it('resolves if the node has always been the whole mesh', async () => {
    await using hosts = new Hosts()
    await hosts.start('cloud')
    await hosts.take('cloud', 'ann')
    await hosts.stop('cloud')
  })
})

describe('a laptop that sleeps through a deployment', () => {
  /** `offline` is how long the laptop runs without a network before it sleeps. */
  async function sleepThrough(
    hosts: Hosts,
    others: string[],
    offline: number,
    deploy: () => Promise<void>
  ): Promise<void> {
    const { world } = hosts
    const laptop = hosts.label('laptop')
    const cut = offline > 0 ? others.map((host) => hosts.label(host)) : []
    for (const label of cut) world.cut(laptop, label)
    await hosts.advance(offline)
    world.pause(laptop)
    await hosts.advance(8_000)
    await deploy()
    await hosts.advance(120_000)
    for (const label of cut) world.heal(laptop, label)
    world.resume(laptop)
    await hosts.advance(15_000)
  }

  const deployments: Record<string, [others: string[], groups: string[][]]> = {
    'of the seed': [['cloud'], [['cloud']]],
    'of two hosts in turn': [
      ['cloud', 'office'],
      [['office'], ['cloud']]
    ],
    'of two hosts at once': [['cloud', 'office'], [['cloud', 'office']]]
  }
  for (const [name, [others, groups]] of Object.entries(deployments)) {
    for (const offline of [0, 30_000]) {
      it(`${name} withholds nothing afterwards${offline > 0 ? ', if it went offline first' : ''}`, async () => {
        await using hosts = new Hosts('laptop')
        for (const host of [...others, 'laptop']) await hosts.start(host)
        await hosts.take('cloud', 'ann', 12)
        for (const night of [1, 2]) {
          await sleepThrough(hosts, others, offline, async () => {
            for (const group of groups) {
              await hosts.stop(...group).catch((error) => assert.equal(error.code, 'ERR_ABANDONED'))
              for (const host of group) await hosts.start(host)
            }
          })
          for (const host of ['cloud', 'laptop']) assert.equal(await hosts.take(host, `${host}-${night}`), 30)
        }
        assert.equal(await hosts.take('cloud', 'ann'), 18)
      })
    }
  }

  it('keeps its share withheld until it wakes', async () => {
    await using hosts = new Hosts('laptop')
    for (const host of ['cloud', 'office', 'laptop']) await hosts.start(host)
    await sleepThrough(hosts, [], 0, async () => {
      assert.equal(await hosts.take('cloud', 'ann', 2), 2)
      for (const host of ['cloud', 'office']) {
        await hosts.stop(host)
        await hosts.start(host)
      }
      assert.equal(await hosts.take('cloud', 'bob'), 20)
    })
    assert.equal(await hosts.take('cloud', 'eve'), 30)
    // Ann's two tokens have cost three, at two of three shares.
    assert.deepEqual([await hosts.take('laptop', 'ann'), await hosts.take('laptop', 'bob')], [27, 0])
  })

  it('withholds the share of a host that has granted tokens and stopped meanwhile', async () => {
    await using hosts = new Hosts('office')
    await hosts.start('cloud', null)
    for (const host of ['office', 'laptop']) await hosts.start(host)
    hosts.world.pause(hosts.label('laptop'))
    assert.equal(await hosts.take('office', 'ann'), 15)
    await hosts.stop('office')
    hosts.world.resume(hosts.label('laptop'))
    await hosts.advance(10_000)
    await hosts.start('spare')
    await hosts.stop('laptop')
    // The laptop has received the first debit on waking.
    assert.equal(await hosts.take('spare', 'ann'), 14)
    await hosts.start('office')
    assert.deepEqual([await hosts.take('spare', 'ann'), await hosts.take('spare', 'bob')], [0, 30])
  })

  it('leaves the share of a host that has crashed meanwhile withheld', async () => {
    await using hosts = new Hosts('laptop')
    for (const host of ['cloud', 'office', 'laptop']) await hosts.start(host)
    await sleepThrough(hosts, [], 0, async () => {
      hosts.world.pause(hosts.label('office'))
      await hosts.advance(20_000)
      await hosts.start('spare')
    })
    assert.equal(await hosts.take('laptop', 'bob'), 20)
  })
})

describe('a deployment during a partition', () => {
  const HOURLY = { capacity: 3_000, refillRate: 3_000 / 3_600, distributed: true }

  for (const [how, disks, groups] of [
    ['in turn without disks', [], [['office'], ['cloud']]],
    ['at once with disks', ['cloud', 'office'], [['cloud', 'office']]]
  ] as const) {
    it(`does not grant the share of the other side again, if the hosts restart ${how}`, async () => {
      await using hosts = new Hosts(...disks)
      await hosts.start('cloud', null)
      for (const host of ['laptop', 'office']) await hosts.start(host, HOURLY)
      await hosts.run(hosts.node('cloud').rateLimits.create(ID, HOURLY).ready)
      await hosts.advance(5_000)
      const cut = (host: string): void => hosts.world.cut(hosts.label('laptop'), hosts.label(host))
      const grants = async (host: string, tokens: number): Promise<boolean> =>
        (await hosts.run(hosts.node(host).rateLimits.acquire(ID, tokens))).granted
      for (const host of ['cloud', 'office']) cut(host)
      // The laptop is the owner, and goes on alone before it notices that it has lost the mesh.
      assert.ok(await grants('laptop', 1_000))
      await hosts.advance(15_000)
      hosts.world.pause(hosts.label('laptop'))
      for (const group of groups) {
        await hosts.stop(...group)
        for (const host of group) await hosts.start(host, null)
        await hosts.run(Promise.all(group.map((host) => hosts.node(host).rateLimits.create(ID, HOURLY).ready)))
      }
      // The owner counts the office's share once it has heard that the office is ready. A grant of another key proves that.
      assert.equal(await hosts.take('office', 'another', 1), 1)
      assert.deepEqual([await grants('cloud', 2_000), await grants('office', 100)], [true, false])
    })
  }

  it('withholds the shares of hosts that were lost before it and after it', async () => {
    await using hosts = new Hosts()
    const quota = { ...DAILY, capacity: 60 }
    for (const host of ['cloud', 'office', 'desk', 'spare', 'early', 'late']) await hosts.start(host, quota)
    const lose = async (host: string): Promise<void> => {
      hosts.world.pause(hosts.label(host))
      await hosts.advance(20_000)
    }
    await lose('early')
    for (const host of ['office', 'desk', 'spare', 'cloud']) {
      await hosts.stop(host)
      await hosts.start(host, quota)
    }
    await lose('late')
    const granted = await hosts.take('office', 'ann', 60)
    assert.ok(granted >= 36 && granted <= 40, `${granted} tokens for four of six hosts`)
  })

  it('leaves the smaller side with its share', async () => {
    await using hosts = new Hosts('cloud', 'office')
    const larger = ['a', 'b', 'c', 'd']
    for (const host of ['cloud', 'office', ...larger]) await hosts.start(host)
    for (const host of larger)
      for (const other of ['cloud', 'office']) hosts.world.cut(hosts.label(host), hosts.label(other))
    await hosts.advance(20_000)
    for (const host of ['office', 'cloud']) {
      await hosts.stop(host)
      await hosts.start(host)
    }
    assert.deepEqual([await hosts.take('a', 'ann'), await hosts.take('cloud', 'ann')], [20, 10])
  })

  it('keeps the reservation of a fast limit while its hosts are down', async () => {
    await using hosts = new Hosts('cloud')
    const quota = { capacity: 300, refillRate: 100, distributed: true }
    for (const host of ['cloud', 'laptop']) await hosts.start(host, quota)
    hosts.world.pause(hosts.label('laptop'))
    await hosts.advance(20_000)
    await hosts.stop('cloud')
    await hosts.advance(5_000)
    await hosts.start('cloud', quota)
    assert.equal((await hosts.run(hosts.node('cloud').rateLimits.acquire(ID))).remaining, 149)
  })
})

describe('a seed that restarts after a crash', () => {
  async function crash(hosts: Hosts): Promise<void> {
    for (const host of ['cloud', 'office', 'laptop']) await hosts.start(host)
    await hosts.advance(5_000)
    hosts.crash('cloud')
    await hosts.advance(15_000)
    assert.equal(await hosts.take('office', 'ann'), 20)
  }

  it('withholds the shares of the hosts that are away by then, until they are back', async () => {
    await using hosts = new Hosts('cloud', 'office', 'laptop')
    await crash(hosts)
    for (const host of ['office', 'laptop']) hosts.world.pause(hosts.label(host))
    for (const _ of [1, 2]) {
      await hosts.start('cloud')
      await hosts.advance(5_000)
      hosts.crash('cloud')
    }
    await hosts.start('cloud')
    assert.equal(await hosts.take('cloud', 'ann'), 10)
    for (const host of ['office', 'laptop']) hosts.world.resume(hosts.label(host))
    await hosts.advance(30_000)
    assert.deepEqual([await hosts.take('cloud', 'ann'), await hosts.take('cloud', 'bob')], [0, 30])
  })

  it('withholds nothing once it has met the others', async () => {
    await using hosts = new Hosts('cloud', 'office', 'laptop')
    await crash(hosts)
    await hosts.start('cloud')
    for (const host of ['laptop', 'office']) await hosts.stop(host)
    assert.equal(await hosts.take('cloud', 'bob'), 30)
  })
})

describe('a daily quota on a bad network', () => {
  for (const taker of ['cloud', 'office']) {
    it(`loses no tokens of the ${taker} host when connections break during grants`, async () => {
      await using hosts = new Hosts()
      for (const host of ['cloud', 'office', 'laptop']) await hosts.start(host)
      const { rateLimits } = hosts.node(taker)
      let granted = 0
      for (let delay = 0; delay < 120; delay += 4) {
        const acquired = rateLimits.acquire(ID, 1, { key: 'ann' })
        await hosts.advance(delay)
        hosts.world.forgetConnections(hosts.label('office'))
        granted += Number((await hosts.run(acquired)).granted)
        await hosts.advance(3_000)
      }
      assert.equal(granted, 30)
    })
  }
})

describe('new nodes on the smaller side of a partition', () => {
  for (const [when, delay] of [
    ['before it is noticed', 500],
    ['later', 20_000]
  ] as const)
    it(`do not raise its share if they join ${when}`, async () => {
      await using mesh = await createMesh({ nodes: 6 })
      const create = (i: number): Promise<void> => mesh.nodes[i]!.rateLimits.create(ID, DAILY).ready
      const take = async (i: number): Promise<number> => {
        let count = 0
        while ((await mesh.nodes[i]!.rateLimits.acquire(ID)).granted) count++
        return count
      }
      for (const i of [0, 1, 2]) await create(i)
      await mesh.advance(2_000)
      mesh.partition([0, 3, 4, 5], [1, 2])
      await mesh.advance(delay)
      await Promise.all([3, 4, 5].map(create))
      await mesh.advance(20_000)
      assert.deepEqual([await take(3), await take(1)], [10, 20])
    })
})
