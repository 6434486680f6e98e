import assert from 'node:assert/strict'
import type { MeshError } from '../../protocols/errors.ts'
import type { MembershipDriver } from '../../src/membership/driver.ts'
import type { MembershipDriverOptions } from '../../src/membership/types.ts'
import { FakeNetwork } from './fake.ts'

/** Nodes on a fake network. Bootstrap addresses name no peer, as in a list of hosts and ports. */
class Nodes {
  readonly network: FakeNetwork
  readonly all = new Map<string, MembershipDriver>()

  constructor(seed = 1) {
    this.network = new FakeNetwork(seed)
  }

  async start(
    name: string,
    lists: readonly string[] = [],
    { remembered = [], ...options }: MembershipDriverOptions & Partial<Pick<MembershipDriver, 'remembered'>> = {}
  ): Promise<MembershipDriver> {
    const { membership } = this.network.node(name, { bootstrap: lists.map((peer) => `/memory/${peer}`), ...options })
    membership.remembered = remembered
    membership.set('name', name)
    this.all.set(name, membership)
    await membership.start()
    return membership
  }

  async stop(name: string, how: 'leave' | 'crash'): Promise<void> {
    const stopped = this.all.get(name)!.stop({ leave: how === 'leave' })
    if (how === 'leave') await this.advance(100)
    await stopped
    await this.network.hosts.get(name)!.stop()
    this.all.delete(name)
  }

  advance(ms: number): Promise<void> {
    return this.network.clock.advance(ms)
  }

  get joined(): string[] {
    return [...this.all].flatMap(([name, { isJoined }]) => (isJoined ? name : [])).sort()
  }
}

/** The members whose entries the node holds at the moment when it joins. */
async function viewOnJoin(membership: MembershipDriver): Promise<unknown[]> {
  await membership.whenJoined({ timeout: Number.POSITIVE_INFINITY })
  return Array.from(membership.members(), ({ entries }) => entries.get('name')?.value).sort()
}

describe('joining the mesh', () => {
  it('is immediate for a seed, and for a node that lists only itself', async () => {
    const nodes = new Nodes()
    assert.equal((await nodes.start('a')).whenJoined(), undefined)
    await nodes.start('b', ['b'])
    await nodes.advance(1)
    assert.deepEqual(nodes.joined, ['a', 'b'])
  })

  it('waits for a peer that is joining, and comes with the view of that peer', async () => {
    const nodes = new Nodes()
    await nodes.start('middle', ['seed'])
    const view = viewOnJoin(await nodes.start('last', ['middle']))
    await nodes.advance(30_000)
    assert.deepEqual(nodes.joined, [])
    await nodes.start('seed')
    await nodes.advance(16_000)
    assert.deepEqual(await view, ['middle', 'seed'])
  })

  it('fails with the unreached address if peers list each other and an absent seed', async () => {
    const nodes = new Nodes()
    const a = await nodes.start('a', ['b', 'seed'])
    await nodes.start('b', ['a', 'seed'])
    const failed = a.whenJoined()!.catch((error: MeshError) => error)
    await nodes.advance(60_000)
    assert.deepEqual(nodes.joined, [])
    const { code, message } = (await failed) as MeshError
    assert.equal(code, 'ERR_NOT_JOINED')
    assert.match(message, /memory\/b: reached, but that node has not joined.*memory\/seed: .*To found a new mesh/)
  })

  it('founds a mesh through an address that its owner does not know as its own', async () => {
    const nodes = new Nodes()
    const bootstrap = ['/public/a']
    await nodes.start('a', [], { bootstrap })
    nodes.network.hosts.get('a')!.dial = () => Promise.reject(new Error('no hairpin'))
    await nodes.start('b', [], { bootstrap })
    await nodes.advance(2_000)
    assert.deepEqual(nodes.joined, ['a', 'b'])
  })

  it('needs a peer on a node that has only discovery', async () => {
    const nodes = new Nodes()
    await nodes.start('a', [], { hasDiscovery: true })
    await nodes.start('b', [], { hasDiscovery: true })
    await nodes.advance(30_000)
    assert.deepEqual(nodes.joined, [])
    await nodes.network.hosts.get('a')!.dial('b')
    await nodes.advance(1_000)
    assert.deepEqual(nodes.joined, ['a', 'b'])
  })

  it('needs no seed after a power cut, but a remembered peer', async () => {
    const nodes = new Nodes()
    await nodes.start('a', ['seed'], { remembered: [{ peer: 'b' }] })
    await nodes.start('new', ['a'])
    await nodes.start('b', ['seed'], { remembered: [{ peer: 'a' }] })
    await nodes.advance(10_000)
    assert.deepEqual(nodes.joined, [])
    await nodes.network.hosts.get('a')!.dial('b')
    await nodes.advance(100)
    assert.deepEqual(nodes.joined, ['a', 'b', 'new'])
  })

  it('waits briefly for a remembered peer that may have run on, if two others restart together', async () => {
    const nodes = new Nodes()
    await nodes.start('a', ['seed'], { remembered: [{ peer: 'b' }, { peer: 'c' }] })
    await nodes.start('b', ['a'], { remembered: [{ peer: 'a' }, { peer: 'c' }] })
    await nodes.advance(3_500)
    assert.deepEqual(nodes.joined, [])
    await nodes.advance(1_000)
    assert.deepEqual(nodes.joined, ['a', 'b'])
  })

  it('waits briefly on a restarted seed, unless its peers had left', async () => {
    const nodes = new Nodes()
    await nodes.start('a', [], { remembered: [{ peer: 'x' }] })
    await nodes.start('b', [], { remembered: [{ peer: 'x', hasLeft: true }] })
    await nodes.advance(3_500)
    assert.deepEqual(nodes.joined, ['b'])
    await nodes.advance(1_000)
    assert.deepEqual(nodes.joined, ['a', 'b'])
  })

  it('gives a restarted seed the view of peers that it cannot dial', async () => {
    for (let seed = 0; seed < 10; seed++) {
      const nodes = new Nodes(seed)
      await nodes.start('seed')
      for (const name of ['a', 'b']) await nodes.start(name, ['seed'])
      await nodes.advance(3_000)
      await nodes.stop('seed', 'leave')
      await nodes.advance(2_000 * seed)
      const view = viewOnJoin(await nodes.start('seed', [], { remembered: [{ peer: 'a' }] }))
      await nodes.advance(5_000)
      assert.deepEqual(await view, ['a', 'b'], `seed ${seed}`)
    }
  })

  it('ends when the last peer fails, but not when it leaves, and never on a seed', async () => {
    for (const [gone, how, joined] of [
      ['seed', 'crash', []],
      ['seed', 'leave', ['a']],
      ['a', 'crash', ['seed']]
    ] as const) {
      const nodes = new Nodes()
      await nodes.start('seed')
      await nodes.start('a', ['seed'])
      await nodes.advance(1_000)
      await nodes.stop(gone, how)
      await nodes.advance(10_000)
      assert.deepEqual(nodes.joined, joined)
    }
  })

  it('lasts on a lone node only while every bootstrap address refuses', async () => {
    for (let seed = 0; seed < 5; seed++) {
      const nodes = new Nodes(seed)
      const others = ['a', 'b', 'c', 'd', 'e'].slice(0, 1 + seed)
      for (const name of others) await nodes.start(name, ['a'])
      const laptop = await nodes.start('laptop', [...others, 'laptop'])
      await nodes.advance(5_000)
      for (const name of others) await nodes.stop(name, 'leave')
      for (let ms = 0; ms < 150_000; ms += 250) {
        assert.equal(laptop.isJoined, true, `seed ${seed} after ${ms} ms`)
        await nodes.advance(250)
      }
      const host = nodes.network.hosts.get('laptop')!
      const dial = host.dial.bind(host)
      host.dial = (target) => (target.endsWith('/a') ? Promise.reject(new Error('no route')) : dial(target))
      await nodes.advance(5_250)
      assert.equal(laptop.isJoined, false, `seed ${seed}`)
      host.dial = dial
      const joined = laptop.whenJoined()
      await nodes.advance(5_000)
      await joined
    }
  })

  it('waits for former peers before nodes without a disk found a mesh in any way', async () => {
    const nodes = new Nodes()
    const lists = { a: [], b: ['b'], c: ['c', 'd'], d: ['c', 'd'] }
    for (const [name, list] of Object.entries(lists)) await nodes.start(name, list, { mayHaveForgotten: true })
    await nodes.advance(3_500)
    assert.deepEqual(nodes.joined, [])
    await nodes.advance(1_000)
    assert.deepEqual(nodes.joined, ['a', 'b', 'c', 'd'])
  })

  it('gives a seed without a disk the view of its former peers, even if a new node dials it first', async () => {
    for (let seed = 0; seed < 10; seed++) {
      const nodes = new Nodes(seed)
      await nodes.start('seed')
      await nodes.start('old', ['seed'])
      await nodes.advance(3_000)
      await nodes.stop('seed', 'leave')
      await nodes.advance(2_000 * seed)
      const started = [await nodes.start('seed', [], { mayHaveForgotten: true }), await nodes.start('new', ['seed'])]
      const views = Promise.all(started.map(viewOnJoin))
      await nodes.advance(5_000)
      for (const view of await views) assert.ok(view.includes('old'), `seed ${seed}`)
    }
  })

  it('resumes after an outage only with the entries of the members that were thought dead', async () => {
    for (let seed = 0; seed < 10; seed++) {
      const nodes = new Nodes(seed)
      await nodes.start('seed')
      await nodes.start('office', ['seed'])
      const laptop = await nodes.start('laptop', ['seed'])
      await nodes.advance(5_000)
      const host = nodes.network.hosts.get('laptop')!
      const { dial } = host
      host.dial = () => Promise.reject(new Error('offline'))
      await host.stop()
      await nodes.advance(10_000)
      assert.equal(laptop.isJoined, false)
      const view = viewOnJoin(laptop)
      Object.assign(host, { dial, listening: true })
      await nodes.advance(5_000)
      assert.equal(laptop.isJoined, true, `seed ${seed}`)
      assert.deepEqual(await view, ['office', 'seed'], `seed ${seed}`)
    }
  })

  it('founds no mesh while a listed node is missing, and one mesh once all run, for any lists and order', async () => {
    for (let seed = 0; seed < 40; seed++) {
      const nodes = new Nodes(seed)
      const { random } = nodes.network
      const names = ['a', 'b', 'c', 'd', 'e'].slice(0, 2 + (seed % 4))
      // The ring makes every node depend on every other.
      const listOf = (name: string): string[] =>
        names.filter((_, i) => names.at(i - 1) === name || (seed % 3 > 0 && random() < 0.6))
      const order = names.map((name) => [random(), name] as const).sort(([x], [y]) => x - y)
      for (const [, name] of order) {
        await nodes.advance(random() * 8_000)
        assert.deepEqual(nodes.joined, [], `seed ${seed}`)
        await nodes.start(name, listOf(name))
      }
      await nodes.advance(18_000)
      assert.deepEqual(nodes.joined, names, `seed ${seed}`)
      for (const node of nodes.all.values()) {
        assert.equal([...node.members()].filter(({ entries }) => !entries.has('founding')).length, names.length - 1)
      }
    }
  })
})
