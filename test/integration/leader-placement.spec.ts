import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { join } from 'node:path'
import { createNode, type Node, type NodeEvent } from '../../src/index.ts'
import { delayProxy } from '../kit/delay-proxy.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { freePort } from '../kit/free-port.ts'
import { until } from '../kit/until.ts'

const GROUPS = ['control-plane', 'jobs', 'topics', 'config']
const LONG_WAIT = { timeout: 60_000 }

/** Three voters behind proxies. `links` names the voter that is far, and the one whose links are slow. */
async function startVoters(stack: AsyncDisposableStack) {
  const folder = stack.use(await temporaryFolder())
  // The nodes announce an address that hangs up, so that only the proxies connect them.
  const deadEnd = stack.use(createServer((socket) => socket.destroy()).listen(0, '127.0.0.1'))
  await once(deadEnd, 'listening')
  const announce = [`127.0.0.1:${(deadEnd.address() as AddressInfo).port}`]
  const links = { far: -1, weak: -1 }
  const nodes: Node[] = []
  const ports: number[] = []
  const elections: Extract<NodeEvent, { kind: 'consensus-leader' }>[] = []
  for (const i of [0, 1, 2]) {
    const proxies = await Promise.all(
      ports.map((port, j) =>
        delayProxy(
          port,
          () => ([i, j].includes(links.far) ? 80 : 0),
          () => ([i, j].includes(links.weak) ? 62_500 : Infinity)
        )
      )
    )
    const bootstrap = proxies.map((proxy) => `127.0.0.1:${stack.use(proxy).port}`)
    ports.push(await freePort())
    const listen = [`127.0.0.1:${ports[i]}`]
    const dataDir = join(folder.path, String(i))
    const node = await createNode({ listen, announce, bootstrap, dataDir, controlPlane: { expect: 3 } })
    stack.defer(() => node.stop({ drain: false }))
    nodes.push(node)
    void (async () => {
      for await (const event of node.events()) if (event.kind === 'consensus-leader') elections.push(event)
    })()
  }
  const voters = nodes.map(({ peerId }) => peerId.toString())
  const [config] = await Promise.all(nodes.map((node) => node.consensus('config', { voters })))
  const leaderOf = (name: string): number =>
    voters.indexOf(elections.filter(({ group }) => group === name).sort((a, b) => b.term - a.term)[0]?.leader ?? '')
  await until('a leader in each group', () => GROUPS.every((group) => leaderOf(group) >= 0))
  return { nodes, voters, config, elections, leaderOf, links }
}

describe('a leader that becomes far, over libp2p [slow]', function () {
  this.timeout(240_000)

  it('hands over each of its groups, and a running job continues', async () => {
    await using stack = new AsyncDisposableStack()
    const { nodes, voters, config, elections, leaderOf, links } = await startVoters(stack)
    const first = leaderOf('jobs')
    // An operator's choice of a near voter does not outlast its nearness.
    if (leaderOf('config') !== first) await config!.transferLeadership(voters[first], LONG_WAIT)
    await until('the transfer', () => leaderOf('config') === first)

    let calls = 0
    const gate = Promise.withResolvers<string>()
    const work = (): Promise<string> => {
      calls++
      return gate.promise
    }
    const near = nodes[(first + 1) % 3]!
    const worker = await near.agent('worker', { receive: { work } })
    const { id } = await worker.send('worker', null, { type: 'work', durable: 'replicated', ...LONG_WAIT })
    await until('the job runs', () => calls === 1)
    await until('a short round trip', () => nodes[first]!.peers().every(({ rtt }) => rtt !== undefined && rtt < 20))

    const led = GROUPS.filter((group) => leaderOf(group) === first)
    links.far = first
    const handedOver = (name: string): boolean =>
      elections.some(({ group, reason }) => group === name && reason === 'distance')
    await until('the handovers', () => led.every(handedOver), 180_000)
    assert.deepEqual(
      GROUPS.filter((group) => leaderOf(group) === first),
      []
    )
    gate.resolve('done')
    assert.equal(await near.jobs.result('worker', id, LONG_WAIT), 'done')
    assert.equal(calls, 1)
    await config!.propose('after', 1, LONG_WAIT)
  })

  it('gets the lead back from a successor whose links are too slow for the writes', async () => {
    await using stack = new AsyncDisposableStack()
    const { nodes, voters, elections, leaderOf, links } = await startVoters(stack)
    const handover = (cause: string) => elections.find(({ group, reason }) => group === 'config' && reason === cause)
    await until('a short round trip', () =>
      nodes.every((node) => node.peers().every(({ rtt }) => rtt !== undefined && rtt < 20))
    )
    links.far = leaderOf('config')
    await until('the handover', () => handover('distance') !== undefined, 180_000)
    links.weak = leaderOf('config')
    const config = await nodes[links.weak]!.consensus('config', { voters })
    const writes: Promise<unknown>[] = []
    const load = setInterval(() => writes.push(config.propose('key', randomBytes(20_000), LONG_WAIT)), 200)
    stack.defer(() => clearInterval(load))
    await until('the return', () => handover('congestion') !== undefined, 60_000)
    clearInterval(load)
    assert.equal(handover('congestion')!.leader, voters[links.far])
    await Promise.all(writes)
  })
})
