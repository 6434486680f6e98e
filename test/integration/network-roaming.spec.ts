import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { debuglog } from 'node:util'
import type { NodeOptions } from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { HostProcess } from '../kit/host-process.ts'
import { Namespaces } from '../kit/namespaces.ts'
import { type HostPlace, NatNetwork } from '../kit/nat-network.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'

type Host = HostProcess<typeof import('./network-roaming-script.ts')>

const SCRIPT = new URL('./network-roaming-script.ts', import.meta.url)
const TRANSPORTS = ['tcp', 'quic'] as const
const DEADLINE_MS = 480_000
const FILE_BYTES = 200e6
const OUTAGE_MS = 30_000
/** Parts that arrive within this time after an event may have been in the laptop's buffers. */
const BUFFERED_MS = 250

/** `NODE_DEBUG=roaming` prints how soon the streams continue. */
const log = debuglog('roaming')

/** The laptop and the server are behind symmetric NATs, so all their traffic passes the relay. */
async function roam(stack: AsyncDisposableStack, transport: (typeof TRANSPORTS)[number]): Promise<void> {
  const network = stack.use(await NatNetwork.create(1, ['symmetric', 'symmetric', 'symmetric']))
  await network.shape(2, { bitsPerSecond: 160e6 })
  const at = (ip: string) => [`/ip4/${ip}/${transport === 'tcp' ? 'tcp/4001' : 'udp/4001/quic-v1'}`]
  const start = async (place: HostPlace, options: NodeOptions): Promise<Host> => {
    const transports = { tcp: transport === 'tcp', quic: transport === 'quic' }
    const given = { listen: at('0.0.0.0'), transports, logger: false as const, ...options }
    const host: Host = stack.use(new HostProcess(SCRIPT, given, undefined, network.namespace(place)))
    await host.up()
    await host.call('serve')
    return host
  }
  const relayOptions = { name: 'relay', dataDir: stack.use(await temporaryFolder()).path }
  const bootstrap = at(network.publicAddress(0))
  const relay = await start('public-0', relayOptions)
  const server = await start('home-2', { name: 'server', bootstrap })
  const laptop = await start('home-0', { name: 'laptop', bootstrap })
  await until('a relayed reply', async () => (await laptop.call('wayTo', 'server')) === 'relay')

  const continues = async (event: string): Promise<void> => {
    const since = Date.now()
    const arrives = async (stream: 'tokens' | 'file'): Promise<void> => {
      const hasArrived = async () => (await laptop.call('latestArrivals'))[stream] > since + BUFFERED_MS
      await until(`the ${stream} after ${event}`, hasArrived)
      log('%s: %s %d ms after %s', transport, stream, Date.now() - since, event)
    }
    await Promise.all([arrives('tokens'), arrives('file')])
    await sleep(1_000)
  }
  const travel = async (): Promise<void> => {
    await continues('the start')
    await network.move(0, 1)
    await continues('the move')
    await network.disconnect(1)
    await sleep(OUTAGE_MS)
    await network.join(1)
    await continues('the outage')
    await relay.kill()
    await start('public-0', relayOptions)
    await continues("the relay's restart")
    await server.call('finish')
  }
  await Promise.all([laptop.call('download', 'server', FILE_BYTES), travel()])

  const received = await laptop.call('totals')
  assert.equal(received.bytes, FILE_BYTES)
  assert.deepEqual(received, await server.call('totals'))
  assert.deepEqual(await server.call('handlerRuns'), ['file', 'tokens'])
  assert.equal(await laptop.call('wayTo', 'relay'), transport)
}

/** Unlike mocha's timeout, this deadline also stops the processes and deletes the namespaces. */
async function run(transport: (typeof TRANSPORTS)[number]): Promise<void> {
  await using stack = new AsyncDisposableStack()
  const deadline = Promise.withResolvers<never>()
  using _timer = setTimeout(() => deadline.reject(new Error(`timed out after ${DEADLINE_MS} ms`)), DEADLINE_MS)
  await Promise.race([roam(stack, transport), deadline.promise])
}

needs('ip', 'nft', 'tc').describe('a laptop that moves, loses its network and loses its relay [slow]', function () {
  this.timeout(DEADLINE_MS + 60_000)
  let outcomes: Promise<void>[] = []
  let finished: Promise<unknown> | undefined

  // Most of the time is the outage, so both run at once, each in a network of its own.
  before(async function () {
    if (!(await Namespaces.allowed())) this.skip()
    outcomes = TRANSPORTS.map(run)
    finished = Promise.allSettled(outcomes)
  })

  after(() => finished)

  for (const [i, transport] of TRANSPORTS.entries()) {
    it(`receives a token stream and a 200 MB file whole over ${transport}`, () => outcomes[i])
  }
})
