import assert from 'node:assert/strict'
import { createNode } from '../../src/index.ts'
import { createMesh } from '../../src/testing/index.ts'
import { hostProcess } from '../kit/host-process.ts'
import { meshOf } from '../kit/mesh.ts'
import { record } from '../kit/record.ts'
import { until } from '../kit/until.ts'

type Scripts = typeof import('./scripts.ts')

const script = new URL('./scripts.ts', import.meta.url)
const who = { type: 'who' }

/** With this many keys, a member gets none in fewer than one run in ten million. */
const KEYS = 64

describe('routing between nodes', () => {
  it('prefers the same node, then zone, then region, then any instance [fast]', async () => {
    const here = { region: 'eu', zone: 'eu-a' }
    await using mesh = await meshOf(
      { name: 'own', ...here },
      { name: 'zone', ...here },
      { name: 'region', region: 'eu', zone: 'eu-b' },
      { name: 'elsewhere', region: 'us', zone: 'us-a' }
    )
    const caller = await mesh.nodes[0].agent('caller')
    const agents = []
    for (const node of mesh.nodes) agents.push(await node.agent('worker', { handle: { who: () => node.name } }))
    for (const [i, node] of mesh.nodes.entries()) {
      const { member, runnersUp } = mesh.nodes[0].explain({ data: 1 }, 'worker')
      assert.deepEqual([member?.peer, runnersUp.length], [String(node.peerId), 3 - i])
      for (let n = 0; n < 5; n++) assert.equal((await caller.request('worker', n, who)).data, node.name)
      await agents[i]!.close()
      await until('the agent to be gone', () => mesh.nodes[0].agents('worker').length === 3 - i)
    }
    await assert.rejects(caller.request('worker', 0, who), { code: 'ERR_NO_RESPONDERS' })
  })

  it('balances equally near instances by load and honours an explicit target', async () => {
    // The network is simulated, because round trips over loopback differ severalfold on a busy machine.
    await using mesh = await createMesh({ nodes: 4, latency: [1, 1] })
    const [client, ...servers] = mesh.nodes
    const gate = Promise.withResolvers<void>()
    const count = new Map(servers.map(({ name }) => [name, 0]))
    for (const node of servers) {
      const who = async () => {
        count.set(node.name, count.get(node.name)! + 1)
        await gate.promise
        return node.name
      }
      await mesh.run(node.agent('worker', { handle: { who } }))
    }
    const caller = await mesh.run(client!.agent('caller'))
    const replies = Array.from({ length: 90 }, (_, i) => caller.request('worker', i, { ...who, timeout: 20_000 }))
    await mesh.advance(1_000)
    // No call was answered, so power-of-two choices keeps the three members' in-flight counts close.
    for (const [name, calls] of count) assert.ok(calls >= 15, `${name} got ${calls} of 90`)
    gate.resolve()
    await mesh.run(Promise.all(replies))
    for (const { peerId, name } of servers) {
      for (const peer of [peerId, String(peerId)])
        assert.equal((await mesh.run(caller.request({ name: 'worker', peer }, 0, who))).data, name)
    }
  })

  it('measures round trips and load, and avoids instances that other callers keep busy [slow]', async () => {
    const place = { region: 'eu', zone: 'eu-a' }
    await using client = await createNode({ name: 'client', ...place })
    const bootstrap = client.multiaddrs.map(String)
    const start = (name: string) => hostProcess<Scripts>(script, { name, bootstrap, ...place })
    await using idle = await start('idle')
    await using busy = await start('busy')
    for (const host of [idle, busy]) await host.call('responder', 'worker')
    await until(
      'round trips',
      () => client.peers().length === 2 && client.peers().every(({ rtt }) => rtt !== undefined)
    )
    const caller = await client.agent('caller')
    const ask = async () => (await caller.request('worker', 0, { ...who, timeout: 20_000 })).data
    const isBusy = (): boolean =>
      Array.from({ length: 64 }, () => client.explain({ data: 1 }, 'worker')).every((why) => {
        // Before the load is reported, a lower round-trip time alone can favour the idle node until the next sample.
        return why.member?.peer === idle.peerId && why.runnersUp.some(({ load }) => load >= 0.8)
      })
    await busy.call('burn', true)
    await until('its load to be known', isBusy, 20_000)
    for (let i = 0; i < 30; i++) assert.equal(await ask(), 'idle')
    // A busy instance is still used if it is the only one, in any zone.
    await idle.kill()
    await until(
      'an answer of the busy one',
      () =>
        ask().then(
          (name) => name === 'busy',
          () => false
        ),
      20_000
    )
  })

  it("opens, probes and closes a failing target's circuit, and reports it", async () => {
    await using mesh = await meshOf({}, {})
    const [client, server] = mesh.nodes
    let well = false
    await server.agent('patient', {
      handle: {
        who: () => {
          if (well) return 'well'
          return new Promise(() => {})
        }
      }
    })
    const caller = await client.agent('caller')
    const events = record(client.events())
    // The circuit applies only to calls whose timeout is no longer than those that expired.
    const call = () => caller.request('patient', 0, { ...who, timeout: 2_000 })
    const ill = Array.from({ length: 5 }, call)
    for (const failed of await Promise.allSettled(ill)) assert.equal(failed.status, 'rejected')
    const opened = await events.first(({ kind }) => kind === 'circuit-opened')
    assert.deepEqual(opened.kind === 'circuit-opened' && [opened.peer, opened.agent], [
      String(server.peerId),
      'patient'
    ])
    await assert.rejects(call(), {
      code: 'ERR_CIRCUIT_OPEN',
      retryable: true
    })
    assert.notEqual(client.explain({ data: 1 }, 'patient').member, undefined, 'the circuit concerns this caller only')
    well = true
    await until('the circuit to let a call through', () =>
      call().then(
        ({ data }) => data === 'well',
        () => false
      )
    )
    const circuit = events.all.filter(({ kind }) => kind.startsWith('circuit-')).map(({ kind }) => kind)
    assert.deepEqual(circuit, ['circuit-opened', 'circuit-half-opened', 'circuit-closed'])
  })

  it('retries an in-flight request elsewhere only if that is safe', async () => {
    const near = { region: 'eu', zone: 'eu-a' }
    await using mesh = await meshOf(near, { name: 'near', ...near }, { name: 'far', region: 'us', zone: 'us-a' })
    const [client, nearer, farther] = mesh.nodes
    let entered = 0
    await nearer.agent('worker', {
      handle: {
        who: () => {
          entered++
          return new Promise(() => {})
        }
      }
    })
    await farther.agent('worker', { handle: { who: () => 'far' } })
    const caller = await client.agent('caller')
    const once = caller.request('worker', 0, { ...who, timeout: 20_000 })
    const again = caller.request('worker', 0, { ...who, timeout: 20_000, idempotent: true })
    const refused = assert.rejects(once, { code: 'ERR_LINK_CLOSED', retryable: true })
    await until('both to be in work', () => entered === 2)
    await nearer.stop({ drain: false })
    await refused
    assert.equal((await again).data, 'far')
  })

  it('routes messages with the same key to one instance, in order', async () => {
    await using mesh = await meshOf({}, {}, {})
    const [client, ...servers] = mesh.nodes
    const handled = new Map<string, [string, number][]>()
    for (const node of servers) {
      for (let i = 0; i < 2; i++) {
        const log: [string, number][] = []
        const agent = await node.agent('keeper', { receive: ({ data }) => void log.push(data) })
        handled.set(agent.instance, log)
      }
    }
    await until('all members', () => client.agents('keeper').length === 4)
    const sender = await client.agent('sender')
    const sends = []
    for (let n = 0; n < 8; n++) {
      for (let key = 0; key < KEYS; key++) {
        sends.push(sender.send('keeper', [`key-${key}`, n], { key: `key-${key}`, delivery: 'at-least-once' }))
      }
    }
    await Promise.all(sends)
    const owners = new Map<string, Set<string>>()
    for (const [instance, log] of handled) {
      assert.ok(log.length > 0, 'a member without a key')
      for (const [key] of log) owners.set(key, (owners.get(key) ?? new Set()).add(instance))
      for (const key of new Set(log.map(([key]) => key))) {
        const numbers = log.filter(([of]) => of === key).map(([, n]) => n)
        assert.deepEqual(
          numbers,
          Array.from({ length: 8 }, (_, i) => i)
        )
      }
    }
    assert.equal(owners.size, KEYS)
    for (const instances of owners.values()) assert.equal(instances.size, 1)
  })

  it('routes requests with the same key to one instance from every node', async () => {
    await using mesh = await meshOf({}, {})
    const keys = Array.from({ length: 20 }, (_, i) => `key-${i}`)
    for (const node of mesh.nodes) {
      for (let i = 0; i < 3; i++) {
        const agent = await node.agent('keeper')
        agent.handle('who', () => agent.instance)
      }
    }
    await until('all members', () => mesh.nodes.every((node) => node.agents('keeper').length === 6))
    const owners = new Map<string, Set<string>>(keys.map((key) => [key, new Set()]))
    for (const node of mesh.nodes) {
      const caller = await node.agent('caller')
      const asked = keys.flatMap((key) => [key, key, key])
      const replies = await Promise.all(asked.map((key) => caller.request('keeper', 0, { ...who, key })))
      for (const [i, { data }] of replies.entries()) owners.get(asked[i]!)!.add(data)
    }
    for (const [key, instances] of owners) assert.equal(instances.size, 1, `${key} went to ${[...instances]}`)
    assert.ok(new Set([...owners.values()].flatMap((instances) => [...instances])).size > 2)
  })
})
