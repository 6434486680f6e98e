import assert from 'node:assert/strict'
import type { NodeOptions } from '../../src/index.ts'
import { type HostProcess, hostProcess } from '../kit/host-process.ts'
import { Namespaces } from '../kit/namespaces.ts'
import { type HostPlace, NatNetwork } from '../kit/nat-network.ts'
import { needs } from '../kit/programs.ts'
import { issueRoles } from '../kit/roles.ts'
import { until } from '../kit/until.ts'

type Host = HostProcess<typeof import('./nat-script.ts')>

const SCRIPT = new URL('./nat-script.ts', import.meta.url)

needs('ip', 'nft').describe('hosts with certificates and many container networks [slow]', function () {
  this.timeout(300_000)

  before(async function () {
    if (!(await Namespaces.allowed())) this.skip()
  })

  const CASES: readonly [title: string, client: HostPlace, server: HostPlace, nat: boolean][] = [
    ['by hole punching', 'home-0', 'home-1', true],
    ['if only the client can dial', 'home-0', 'public-1', false],
    ['if only the server can dial', 'public-1', 'home-0', false]
  ]
  for (const [title, clientAt, serverAt, nat] of CASES) {
    it(`answer the first request, and leave the relay after each outage ${title}`, async () => {
      await using stack = new AsyncDisposableStack()
      const network = stack.use(await NatNetwork.create(2, ['preserving', 'preserving']))
      const { security } = stack.use(await issueRoles(['host'], [])).as('host')
      let subnet = 0
      const start = async (place: HostPlace, options: NodeOptions): Promise<Host> => {
        await network.addAddresses(place, ['172.17.0.1', ...Array.from({ length: 20 }, () => `172.18.${subnet++}.1`)])
        const given = { listen: ['0.0.0.0:0'], nat, security, ...options }
        return stack.use(await hostProcess(SCRIPT, given, undefined, network.namespace(place)))
      }
      const block = () => network.block(0, nat ? network.routerAddress(1) : network.publicAddress(1))
      await block()
      const relay = await start('public-0', { listen: ['0.0.0.0:4001'] })
      const bootstrap = `${network.publicAddress(0)}:4001`
      const [client, server] = await Promise.all([
        start(clientAt, { name: 'client', bootstrap }),
        start(serverAt, { name: 'server', bootstrap })
      ])
      await Promise.all([client.call('ready'), server.call('ready')])
      assert.equal(await client.call('ping', 'server'), 'pong')

      await server.call('serveNumbers')
      const echoing = client.call('echoNumbers')
      const flowsOnly = async (kind: string): Promise<void> => {
        await until(kind, async () => (await client.call('connections', server.peerId)) === kind, 90_000)
        const before = (await server.call('taken')).length
        await until('more numbers', async () => (await server.call('taken')).length > before + 100)
      }
      for (let outage = 0; outage < 2; outage++) {
        await block()
        await flowsOnly('relayed')
        await network.join(0)
        await flowsOnly('direct')
      }
      await relay.kill()
      await flowsOnly('direct')
      await client.call('enough')
      const sent = [...Array(await echoing).keys()]
      await until('the last number', async () => (await server.call('taken')).length >= sent.length)
      assert.deepEqual(await server.call('taken'), sent)
    })
  }
})
