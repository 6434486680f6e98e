import assert from 'node:assert/strict'
import type { Node } from '../../src/index.ts'
import { within } from '../cli/phoenix.ts'
import { insiderAmong } from '../kit/insider.ts'
import { type Mesh, meshOf } from '../kit/mesh.ts'
import { until } from '../kit/until.ts'

describe('monitoring over real sockets', () => {
  let mesh: Mesh
  let first: Node
  const phoenix = (...args: string[]) => within([...args, '--bootstrap', String(first.multiaddrs[0])])

  before(async () => {
    mesh = await meshOf({ name: 'edge', logger: false }, { name: 'core', logger: false }, { name: 'db', logger: false })
    first = mesh.nodes[0]!
    for (const [i, next] of ['planner', 'store', undefined].entries()) {
      const agent = await mesh.nodes[i]!.agent(['gate', 'planner', 'store'][i]!)
      agent.handle('ask', async ({ data }) => {
        if (next !== undefined) return (await agent.request(next, data, { type: 'ask', timeout: 60_000 })).data
        if (data === 'fail') throw Object.assign(new Error('no'), { code: 'EBROKEN\u001b[2J' })
        return 'stored'
      })
    }
  })
  after(() => mesh[Symbol.asyncDispose]())

  it('phoenix request --trace draws a waterfall across three nodes, and phoenix trace finds it later [fast]', async () => {
    const { code, stdout, stderr } = await phoenix(
      'request',
      'gate',
      'x',
      '--type',
      'ask',
      '--trace',
      '--timeout',
      '60000'
    )
    assert.deepEqual([code, stdout], [0, 'stored\n'])
    const rows =
      /request gate .*\n {2}process gate +edge .*█.*\n.*\n {6}process planner +core .*\n.*\n {10}process store +db/
    assert.match(stderr, rows)
    const id = /trace ([0-9a-f]{32}): 6 spans on 4 nodes/.exec(stderr)![1]!
    const later = await phoenix('trace', id)
    assert.match(later.stdout, /5 spans on 3 nodes[\s\S]*process store/)
    assert.match((await phoenix('trace', '0'.repeat(32))).stderr, /ERR_NO_SUCH_MESSAGE/)
    assert.equal((await phoenix('trace', 'nonsense')).code, 2)
  })

  it('phoenix request --trace also draws a failure [slow]', async () => {
    const { code, stderr } = await phoenix('request', 'gate', 'fail', '--type', 'ask', '--trace', '--timeout', '60000')
    assert.equal(code, 1)
    assert.match(stderr, /process store .*failed: EBROKEN\\u001b/)
    await until('the list', async () => /process gate .*EBROKEN/.test((await phoenix('trace', '--failed')).stdout))
  })

  it('a subscription gets the health reports of all nodes', async () => {
    await using ops = await first.agent('ops')
    const names = new Set<string>()
    for await (const { data } of ops.subscribe('phoenix.health.status.report')) {
      assert.ok(data.memory > 0)
      if (data.name !== 'phoenix-command' && names.add(data.name).size === 3) break
    }
  })

  it('resets the link of a node that reports in the name of another', async () => {
    await using insider = await insiderAmong(mesh.nodes)
    await using observer = await first.observe()
    const stateOf = () => observer.snapshot().nodes.find(({ peer }) => peer === insider.peer)?.state
    await until('its reports', () => stateOf() === 'up')
    const refused = first.counters().streamsRefused
    const type = 'phoenix.agent.placement.response'
    insider.services.monitoring.reporter.control({ type, at: 1, agent: 'x', peer: String(first.peerId) })
    await until('the reset', () => first.counters().streamsRefused > refused)
    assert.ok(!observer.snapshot().events.some((event) => event.type === type))
  })
})
