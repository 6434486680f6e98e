import assert from 'node:assert/strict'
import { Cluster, type ClusterNode } from '../../../scripts/simulate/scenarios/control-plane/cluster.ts'
import { createNode, type NodeOptions } from '../../../src/index.ts'

const THREE = { controlPlane: { expect: 3, replaceAfter: 20_000 } }
const ONE = { controlPlane: { expect: 1 } }
const CLIENT = { disk: false }

async function startAll(cluster: Cluster, labels: string, options: NodeOptions = THREE): Promise<ClusterNode[]> {
  const nodes: ClusterNode[] = []
  for (const label of labels) nodes.push(await cluster.start(label, options))
  return nodes
}

function idOf({ node }: ClusterNode): string | undefined {
  return node.controlPlane().id
}

function roles(cluster: Cluster): string[] {
  return Array.from(cluster.nodes.values(), ({ node }) => node.controlPlane().role).sort()
}

function isSettled(cluster: Cluster, peers: readonly string[]): boolean {
  const { leader } = cluster
  const lists = [leader?.node.controlPlane().voters, leader?.replica?.status().configuration.voters]
  return lists.every((voters) => voters?.toSorted().join() === peers.toSorted().join())
}

describe('controlPlane.expect', () => {
  it('needs a dataDir and excludes voters', async () => {
    await assert.rejects(createNode(THREE), { code: 'ERR_CONFIG', message: /controlPlane.expect.*needs a dataDir/ })
    await using other = await createNode({ start: false })
    const both = { dataDir: 'unused', controlPlane: { expect: 1, voters: [other.peerId] } }
    await assert.rejects(createNode(both), { code: 'ERR_CONFIG', message: /cannot be combined/ })
  })

  for (const step of ['confirmation', 'group'] as const) {
    it(`forms one group if a sole founder crashes before the members get its ${step}`, async () => {
      await using cluster = new Cluster()
      await cluster.start('seed', CLIENT)
      cluster.onAnnounce = (label, { id, proposal }) => {
        if (label === 'a' && (step === 'group' ? id : proposal?.confirmed)) queueMicrotask(() => cluster.crash('a'))
      }
      await cluster.start('a', ONE)
      await cluster.until('the founder has crashed', () => !cluster.nodes.has('a'))
      cluster.onAnnounce = () => {}
      await cluster.advance(15_000)
      const other = await cluster.start('b', ONE)
      await cluster.advance(15_000)
      const founder = await cluster.start('a', ONE)
      await cluster.until('both have a group', () => idOf(founder) !== undefined && idOf(other) !== undefined)
      assert.equal(idOf(founder), idOf(other))
    })
  }

  it('forms one group of three among five nodes, and keeps it across a restart of all', async () => {
    await using cluster = new Cluster()
    await startAll(cluster, 'abcde')
    await cluster.note('first')
    await cluster.advance(2_000)
    assert.deepEqual(roles(cluster), ['standby', 'standby', 'voter', 'voter', 'voter'])
    const [id, ...others] = new Set([...cluster.nodes.values()].map(idOf))
    assert.deepEqual(others, [])
    for (const label of 'abcde') cluster.crash(label)
    for (const node of await startAll(cluster, 'edcba')) assert.equal(idOf(node), id)
    await cluster.note('second')
    assert.deepEqual(cluster.leader!.notes.list, ['first', 'second'])
  })

  it('restarts the default timeout of early calls at each stage', async () => {
    await using cluster = new Cluster()
    await startAll(cluster, 'ab')
    const { node } = await cluster.start('client', CLIENT)
    const agent = await cluster.run(node.agent('front'))
    const outcomes: unknown[] = []
    const note = (call: Promise<unknown>) => call.then(() => 'done', String).then((outcome) => outcomes.push(outcome))
    void note(agent.send('worker', 1, { durable: 'replicated' }))
    void note(agent.publish('news', 1, { durable: 'replicated' }))
    void note(node.jobs.counts())
    await cluster.advance(9_000)
    await cluster.start('c', THREE)
    await cluster.until('the calls end', () => outcomes.length === 3)
    assert.deepEqual(outcomes, ['done', 'done', 'done'])
  })

  it('forms at once on a single node', async () => {
    await using cluster = new Cluster()
    await cluster.start('a', ONE)
    await cluster.until('a leads', () => cluster.leader !== undefined, 500)
    assert.equal(cluster.leader!.events.at(-1)!.phase, 'voter')
  })

  it('does not tell a lone founder to reach other founders', async () => {
    await using cluster = new Cluster()
    const { events } = await cluster.start('a', { controlPlane: { expect: 1 } })
    await cluster.until('the first event', () => events.length > 0)
    assert.match(events[0]!.message, /1 of 1 founders seen. This is normal at a first start/)
  })

  it('explains a missing, forming, disagreeing and leaderless control plane', async () => {
    await using cluster = new Cluster()
    const { locator } = await cluster.start('client', CLIENT)
    const expectError = async (code: string, message: RegExp): Promise<void> => {
      await cluster.until(String(message), () => message.test(locator.unavailable().message))
      assert.equal(locator.unavailable().code, code)
    }
    await expectError('ERR_NO_CONSENSUS', /sees none/)
    await startAll(cluster, 'ab')
    await expectError('ERR_NO_CONSENSUS', /2 of 3 founders seen. Start 1 more/)
    const c = await cluster.start('c', { controlPlane: { expect: 2 } })
    await cluster.advance(20_000)
    await expectError('ERR_NO_CONSENSUS', /expect differs: 2 on \w+; 3 on/)
    assert.equal(c.events.at(-1)!.phase, 'mismatch')
    cluster.crash('c')
    await cluster.start('c', THREE)
    await cluster.note('first')
    cluster.crash('a')
    cluster.crash('b')
    await expectError('ERR_NO_QUORUM', /1 of 3 voters are in the mesh/)
  })

  it('reports two groups that meet: each node keeps its own, and a new node refuses both', async () => {
    await using cluster = new Cluster()
    const pair = [await cluster.start('a', ONE), await cluster.start('b', { ...ONE, bootstrap: [] })]
    await cluster.advance(1_000)
    const ids = pair.map(idOf)
    const newcomers = [await cluster.start('c', ONE), await cluster.start('client', CLIENT)]
    await cluster.advance(20_000)
    assert.deepEqual(pair.map(idOf), ids)
    for (const { events, locator, peer } of pair) {
      assert.equal(events.filter(({ phase }) => phase === 'conflict').length, 1)
      assert.deepEqual(locator.members(), [peer])
    }
    assert.equal(pair[0]!.locator.admits(pair[1]!.peer), false)
    for (const { locator, node } of newcomers) {
      assert.deepEqual([locator.members(), node.controlPlane().id], [[], undefined])
      assert.match(locator.unavailable().message, /more than one control plane/)
    }
  })

  it('keeps the logs apart if a wiped voter has founded its own group while it was cut off [slow]', async () => {
    await using cluster = new Cluster()
    await startAll(cluster, 'abc')
    await cluster.note('first')
    cluster.wipe('c')
    for (const label of 'ab') cluster.world.cut(label, 'c')
    const c = await cluster.start('c', { ...ONE, bootstrap: [] })
    await cluster.until('c founds a group', () => c.replica?.status().role === 'leader')
    await cluster.run(c.replica!.propose(Buffer.from('own')))
    for (const label of 'ab') cluster.world.heal(label, 'c')
    await cluster.until('c reports the conflict', () => c.events.at(-1)?.phase === 'conflict')
    await cluster.advance(10_000)
    assert.deepEqual([cluster.nodes.get('a')!.notes.list, c.notes.list], [['first'], ['own']])
    const { role, voters } = c.node.consensusGroups()[0]!.status()
    assert.deepEqual([role, voters, c.replica!.status().role], ['leader', [c.peer], 'leader'])
  })

  it('lets a voter with an empty disk rejoin, and one with a new identity stand by [slow]', async () => {
    await using cluster = new Cluster()
    const [a] = await startAll(cluster, 'abc')
    await cluster.note('first')
    cluster.wipe('b')
    const b = await cluster.start('b', THREE)
    await cluster.until('b has the note', () => b.notes.list.length === 1)
    const d = await cluster.start('d', ONE)
    await cluster.advance(10_000)
    assert.deepEqual([idOf(b), idOf(d), d.node.controlPlane().role], [idOf(a!), idOf(a!), 'standby'])
  })

  it('founds nothing until it has joined its mesh', async () => {
    await using cluster = new Cluster()
    const a = await cluster.start('a', ONE)
    cluster.world.cut('a', 'b')
    const b = await cluster.start('b', ONE)
    await cluster.advance(30_000)
    assert.equal(idOf(b), undefined)
    assert.match(b.node.controlPlane().problem!.message, /has not joined.*"bootstrap"/)
    cluster.world.heal('a', 'b')
    await cluster.until('b knows a control plane', () => idOf(b) !== undefined)
    assert.deepEqual([idOf(b), b.node.controlPlane().role], [idOf(a), 'standby'])
  })

  for (const returns of [true, false]) {
    it(`waits for an absent control plane until ${returns ? 'it returns' : 'no node remembers it'}`, async () => {
      await using cluster = new Cluster()
      const client = await cluster.start('client', CLIENT)
      const a = await cluster.start('a', ONE)
      await cluster.advance(3_000)
      const id = idOf(a)
      cluster.crash('a')
      const b = await cluster.start('b', ONE)
      await cluster.advance(20_000)
      assert.equal(idOf(b), undefined)
      assert.match(b.node.controlPlane().problem!.message, new RegExp(`restart the nodes.*${client.peer}`))
      if (returns) await cluster.start('a', ONE)
      else {
        await cluster.stop('client')
        await cluster.start('client', { ...CLIENT, bootstrap: [] })
      }
      await cluster.until('b knows a control plane', () => idOf(b) !== undefined)
      assert.equal(idOf(b) === id, returns)
    })
  }

  for (const step of ['proposal', 'id'] as const) {
    it(`founds one group if the founder is cut off from a standby as it announces its ${step}`, async () => {
      await using cluster = new Cluster()
      await cluster.start('seed', CLIENT)
      let founder: string | undefined
      cluster.onAnnounce = (label, announcement) => {
        if (founder !== undefined || announcement[step] === undefined) return
        founder = label
        for (const other of cluster.nodes.keys()) if (other !== label) cluster.world.cut(label, other)
      }
      const pair = await startAll(cluster, 'ab', ONE)
      await cluster.until('the founder is cut off', () => founder !== undefined)
      await cluster.advance(30_000)
      for (const other of cluster.nodes.keys()) if (other !== founder) cluster.world.heal(founder!, other)
      await cluster.until('both know a control plane', () => pair.every(idOf))
      assert.equal(idOf(pair[0]!), idOf(pair[1]!))
    })
  }

  for (const full of ['a', 'b']) {
    it(`founds a group although the disk of candidate ${full} is full`, async () => {
      await using cluster = new Cluster()
      await startAll(cluster, 'ab', { ...ONE, bootstrap: ['/memory/seed'] })
      cluster.world.disks.get(full)!.conditions.capacity = 0
      await cluster.start('seed', { ...CLIENT, bootstrap: [] })
      await cluster.advance(20_000)
      assert.equal(cluster.nodes.get(full === 'a' ? 'b' : 'a')!.node.controlPlane().role, 'voter')
    })
  }

  it('founds no second group after a power cut that came just after it first saw one', async () => {
    await using cluster = new Cluster()
    const a = await cluster.start('a', ONE)
    await cluster.advance(3_000)
    const id = idOf(a)
    const b = await cluster.start('b', ONE)
    await cluster.until('b has a peer', () => b.node.peers().length > 0)
    await cluster.advance(500)
    for (const label of 'ab') cluster.crash(label)
    const restarted = await cluster.start('b', { ...ONE, bootstrap: [] })
    await cluster.advance(20_000)
    assert.deepEqual([idOf(restarted), restarted.node.controlPlane().role], [id, 'standby'])
  })

  it('tells a client that its control plane was wiped and founded again', async () => {
    await using cluster = new Cluster()
    await cluster.start('a', ONE)
    const { locator, node } = await cluster.start('client', CLIENT)
    await cluster.run(node.placement.hosts())
    cluster.wipe('a')
    cluster.world.cut('a', 'client')
    await cluster.start('a', { ...ONE, bootstrap: [] })
    await cluster.note('again')
    cluster.world.heal('a', 'client')
    await cluster.until('the client sees the new one', () => node.controlPlane().problem?.reason === 'replaced')
    assert.deepEqual(locator.members(), [])
    assert.match(locator.unavailable().message, /restart this node/)
    await assert.rejects(cluster.run(node.placement.hosts()), { message: /restart this node/ })
  })

  it('replaces a dead voter in both groups, and the old voter returns as a standby [slow]', async () => {
    await using cluster = new Cluster()
    const [a, b, c] = await startAll(cluster, 'abc')
    await cluster.note('first')
    const d = await cluster.start('d', THREE)
    cluster.crash('a')
    await cluster.advance(15_000)
    assert.equal(d.node.controlPlane().role, 'standby')
    await cluster.until('d replaces a', () => isSettled(cluster, [b!.peer, c!.peer, d.peer]))
    assert.deepEqual(d.notes.list, ['first'])
    const back = await cluster.start('a', THREE)
    await cluster.until('a stands by', () => back.events.at(-1)?.phase === 'standby')
    await cluster.note('second')
    cluster.crash('b')
    await cluster.until('a replaces b', () => isSettled(cluster, [a!.peer, c!.peer, d.peer]))
    assert.deepEqual(back.notes.list, ['first', 'second'])
  })

  it('takes over a control plane that was configured with voters', async () => {
    await using cluster = new Cluster()
    await cluster.start('a', { controlPlane: { voters: [await cluster.peerOf('a')] } })
    await cluster.note('first')
    await cluster.stop('a')
    const a = await cluster.start('a', ONE)
    await cluster.note('second')
    assert.deepEqual([idOf(a), a.notes.list], ['', ['first', 'second']])
  })

  it('needs the vote action', async () => {
    await using cluster = new Cluster()
    const authority = [
      { effect: 'allow', action: 'vote', from: await cluster.peerOf('a'), to: 'control-plane' }
    ] as const
    const b = await cluster.start('b', { ...ONE, authority })
    await cluster.advance(3_000)
    assert.deepEqual([idOf(b), b.events.at(-1)!.phase], [undefined, 'forbidden'])
    const c = await cluster.start('c', { ...ONE, bootstrap: [] })
    const a = await cluster.start('a', { ...ONE, authority })
    await cluster.until('a founds its own', () => a.replica !== undefined)
    await cluster.advance(1_000)
    assert.deepEqual([b.locator.members(), b.locator.admits(c.peer)], [[a.peer], false])
    assert.deepEqual(a.node.controlPlane().standbys, [])
  })

  it('forms and is found in a mesh that is larger than the view [slow]', async () => {
    await using cluster = new Cluster()
    const limits = { members: 3 }
    for (const label of 'pqrstu') await cluster.start(label, { ...CLIENT, limits })
    await cluster.advance(5_000)
    const voters = await startAll(cluster, 'abc', { ...THREE, limits })
    await cluster.note('first')
    for (const label of 'pu') {
      const { locator } = cluster.nodes.get(label)!
      await cluster.until(`${label} finds the voters`, () => locator.members().length === 3)
      assert.ok(voters.every(({ peer }) => locator.admits(peer)))
    }
  })
})

describe('a node without a controlPlane setting', () => {
  it('waits for the control plane with coordinated and placed agents', async () => {
    await using cluster = new Cluster()
    const { node, peer } = await cluster.start('client', CLIENT)
    await assert.rejects(cluster.run(node.agent('early', { coordinated: true, timeout: 100 })), {
      code: 'ERR_NO_CONSENSUS'
    })
    const registering = node.agent('counter', { coordinated: true, timeout: 30_000 })
    await startAll(cluster, 'abc')
    const counter = await cluster.run(registering)
    assert.equal(await cluster.run(counter.state.get('count')), undefined)
    await cluster.run(node.agent('ledger', { placed: true }))
    assert.equal((await cluster.run(node.placement.place('ledger', peer))).peer, peer)
  })

  it('waits at start-up for as long as voters are missing, but not if there are none [slow]', async () => {
    await using cluster = new Cluster()
    const { node, events } = await cluster.start('client', CLIENT)
    const nightly = { cron: '@daily', agent: 'counter' }
    await assert.rejects(cluster.run(node.agent('early', { coordinated: true })), { code: 'ERR_NO_CONSENSUS' })
    await assert.rejects(cluster.run(node.jobs.schedule('early', nightly)), { code: 'ERR_NO_CONSENSUS' })

    await startAll(cluster, 'a')
    const started = Promise.all([node.agent('counter', { coordinated: true }), node.jobs.schedule('first', nightly)])
    await cluster.advance(30_000)
    assert.match(events.at(-1)!.message, /1 of 3 founders seen/)
    await startAll(cluster, 'bc')
    await cluster.run(started)

    for (const label of 'bc') cluster.crash(label)
    await assert.rejects(cluster.run(node.jobs.schedule('bounded', { ...nightly, timeout: 15_000 })), {
      code: 'ERR_NO_QUORUM'
    })
    const declared = node.jobs.schedule('second', nightly)
    await cluster.advance(30_000)
    await startAll(cluster, 'b')
    assert.equal((await cluster.run(declared)).name, 'second')
  })

  it('orders messages and publications totally on request, from the first one on', async () => {
    await using cluster = new Cluster()
    const [sender, receiver] = [await cluster.start('s', CLIENT), await cluster.start('r', CLIENT)]
    await cluster.start('a', ONE)
    const seen: unknown[] = []
    const reader = await cluster.run(receiver.node.agent('reader', { receive: ({ data }) => void seen.push(data) }))
    const news = reader.subscribe('news')
    await cluster.run(news.ready)
    void (async () => {
      for await (const { data } of news) seen.push(data)
    })()
    const writer = await cluster.run(sender.node.agent('writer'))
    assert.deepEqual(receiver.node.consensusGroups(), [])
    await cluster.run(Promise.all([1, 2, 3].map((n) => writer.publish('news', n, { ordering: 'total' }))))
    await cluster.until('the publications arrive', () => seen.length === 3)
    const total = { ordering: 'total', delivery: 'at-least-once' } as const
    await cluster.run(Promise.all([4, 5].map((n) => writer.send('reader', n, total))))
    await cluster.until('the messages arrive', () => seen.length === 5)
    assert.deepEqual(seen, [1, 2, 3, 4, 5])
  })

  it('sends types that imply total order without a quorum', async () => {
    await using cluster = new Cluster()
    await cluster.start('a', ONE)
    const { node } = await cluster.start('client', CLIENT)
    await cluster.run(node.placement.hosts())
    cluster.crash('a')
    const seen: unknown[] = []
    const agent = await cluster.run(node.agent('self', { receive: ({ data }) => void seen.push(data) }))
    await cluster.run(agent.send('self', 1, { type: 'phoenix.cluster.topology.update' }))
    await cluster.until('the message arrives', () => seen.length === 1)
  })
})
