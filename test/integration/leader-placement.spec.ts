import assert from 'node:assert/strict'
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

describe('a leader that becomes far, over libp2p [slow]', function () {
  this.timeout(240_000)

  it('hands over each of its groups, and a running job continues', async () => {
    await using stack = new AsyncDisposableStack()
    const folder = stack.use(await temporaryFolder())
    // The nodes announce an address that hangs up, so that only the proxies connect them.
    const deadEnd = stack.use(createServer((socket) => socket.destroy()).listen(0, '127.0.0.1'))
    await once(deadEnd, 'listening')
    const announce = [`127.0.0.1:${(deadEnd.address() as AddressInfo).port}`]
    let far = -1
    const nodes: Node[] = []
    const ports: number[] = []
    const elections: Extract<NodeEvent, { kind: 'consensus-leader' }>[] = []
    for (const i of [0, 1, 2]) {
      const proxies = await Promise.all(
        ports.map((port, j) => delayProxy(port, () => (far === i || far === j ? 80 : 0)))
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
    far = first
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
})
