import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import type { NodeOptions } from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { HostProcess } from '../kit/host-process.ts'
import { Namespaces } from '../kit/namespaces.ts'
import { type AccessLink, type HostPlace, NatNetwork } from '../kit/nat-network.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'
import type { CallKind } from './home-network-script.ts'

type Host = HostProcess<typeof import('./home-network-script.ts')>
/** A test that puts its resources on `stack`. */
type Situation = (stack: AsyncDisposableStack) => Promise<void>

const SCRIPT = new URL('./home-network-script.ts', import.meta.url)
const DEADLINE_MS = 240_000
/** The transfers take longest, so their processes get the cores first. */
const HEAD_START_MS = 10_000
const SLOW_LINK: AccessLink = { bitsPerSecond: 2e6 }
/** These take over 31 s on that link. The longest default timeout on their path is `limits.readTimeout`, with 30 s. */
const UPLOAD_BYTES = 7_500_000
/** These take several times `limits.requestTimeout` and `limits.failureTimeout`. */
const DOWNLOAD_BYTES = 3_500_000

/** Starts a public host and a host behind NAT, and waits until each can call the other. */
async function cloudAndHome(
  stack: AsyncDisposableStack,
  { link, routers = 1, cloudOptions }: { link?: AccessLink; routers?: number; cloudOptions?: NodeOptions }
) {
  const network = stack.use(await NatNetwork.create(1, Array(routers).fill('symmetric')))
  if (link !== undefined) await network.shape(0, link)
  const start = async (place: HostPlace, options: NodeOptions): Promise<Host> => {
    const given = { listen: ['0.0.0.0:4001'], ...options }
    const host: Host = stack.use(new HostProcess(SCRIPT, given, undefined, network.namespace(place)))
    await host.up()
    await host.call('serve')
    return host
  }
  const join = (place: HostPlace, name: string) =>
    start(place, { name, bootstrap: [`${network.publicAddress(0)}:4001`] })
  const cloud = await start('public-0', { name: 'cloud', ...cloudOptions })
  const home = await join('home-0', 'home')
  await Promise.all([reach(cloud, 'home'), reach(home, 'cloud')])
  // On a busy machine, a process may stall for longer than `limits.failureTimeout` while it starts.
  for (const host of [cloud, home]) await host.call('takeAlarms')
  return { network, cloud, home, join }
}

function reach(caller: Host, name: string): Promise<void> {
  return until(`a reply from ${name}`, async () => (await caller.call('ping', name)) === 'pong')
}

async function assertNoAlarms(...hosts: Host[]): Promise<void> {
  for (const host of hosts) assert.deepEqual(await host.call('takeAlarms'), [])
}

function routerRestart(way: 'tcp' | 'relay'): Situation {
  return async (stack) => {
    await sleep(HEAD_START_MS)
    const { network, cloud, home, join } = await cloudAndHome(stack, { routers: way === 'relay' ? 2 : 1 })
    const [caller, name] = way === 'relay' ? [await join('home-1', 'office'), 'office'] : [cloud, 'cloud']
    await reach(caller, 'home')
    const sent = [await caller.call('upload', 'home', 'send', 100)]
    // The second restart meets whatever the first has left behind.
    for (let restart = 0; restart < 2; restart++) {
      const before = await home.call('connectionsOpened')
      await network.restartRouter(0)
      await until('a new connection', async () => (await home.call('connectionsOpened')) > before)
      await reach(caller, 'home')
      await reach(home, name)
      sent.push(await caller.call('upload', 'home', 'send', 100))
      assert.equal(await caller.call('wayTo', 'home'), way)
    }
    assert.deepEqual(await home.call('handled'), sent)
  }
}

function slowUpload(kind: CallKind): Situation {
  return async (stack) => {
    const cloudOptions =
      kind === 'job' ? { controlPlane: { expect: 1 }, dataDir: stack.use(await temporaryFolder()).path } : {}
    const { network, cloud, home } = await cloudAndHome(stack, { link: SLOW_LINK, cloudOptions })
    const digest = await home.call('upload', 'cloud', kind, UPLOAD_BYTES)
    await until('the handler', async () => (await cloud.call('handled')).length > 0, DEADLINE_MS / 2)
    // A second copy would still be on its way.
    await until('an idle link', async () => {
      const before = await network.sentBytes('home-0')
      await sleep(1_000)
      return (await network.sentBytes('home-0')) - before < 20_000
    })
    await assertNoAlarms(cloud, home)
    assert.deepEqual(await cloud.call('handled'), [digest])
    const copies = (await network.sentBytes('home-0')) / UPLOAD_BYTES
    assert(copies < 1.5, `the data was sent ${copies.toFixed(2)} times`)
  }
}

const lossyDownload: Situation = async (stack) => {
  const { cloud, home } = await cloudAndHome(stack, { link: { ...SLOW_LINK, roundTrip: 40, loss: 0.03 } })
  const { received, replies, tokens } = await home.call('downloadWithSmallCalls', 'cloud', DOWNLOAD_BYTES)
  assert.equal(received, DOWNLOAD_BYTES)
  assert.deepEqual([...new Set(replies)], ['pong'])
  assert.deepEqual(tokens, [...tokens.keys()])
  await assertNoAlarms(cloud, home)
}

const sharedUplink: Situation = async (stack) => {
  const { cloud, home } = await cloudAndHome(stack, { link: { bitsPerSecond: 256e3 } })
  const others = 7
  for (let i = 0; i < others; i++) {
    await cloud.call('addSubscriber', `subscriber-${i}`)
    await reach(home, `subscriber-${i}`)
  }
  const digest = await home.call('upload', 'cloud', 'publication', 60_000)
  await until('every subscriber', async () => (await cloud.call('handled')).length > others, DEADLINE_MS / 2)
  assert.deepEqual(await cloud.call('handled'), Array(others + 1).fill(digest))
  await assertNoAlarms(cloud, home)
}

const SITUATIONS: Record<string, Situation> = {
  'is reachable after its router restarts': routerRestart('tcp'),
  'is reachable through a relay after its router restarts': routerRestart('relay'),
  'delivers a message once, although it outlasts the default timeouts': slowUpload('send'),
  'delivers a request once, although it outlasts the default timeouts': slowUpload('request'),
  'delivers a publication once, although it outlasts the default timeouts': slowUpload('publication'),
  'delivers a job once, although it outlasts the default timeouts': slowUpload('job'),
  'loses no small request, token or peer beside a download with 3 % packet loss': lossyDownload
}

/** Unlike mocha's timeout, this deadline also stops the processes and deletes the namespaces. */
async function run(situation: Situation): Promise<void> {
  await using stack = new AsyncDisposableStack()
  const deadline = Promise.withResolvers<never>()
  using _timer = setTimeout(() => deadline.reject(new Error(`timed out after ${DEADLINE_MS} ms`)), DEADLINE_MS)
  await Promise.race([situation(stack), deadline.promise])
}

needs('ip', 'nft', 'tc', 'conntrack', 'vde_switch', 'wirefilter').describe(
  'a host on a home network [slow]',
  function () {
    this.timeout(DEADLINE_MS + 60_000)
    const outcomes = new Map<Situation, Promise<void>>()
    let finished: Promise<unknown> | undefined

    // The situations mostly wait for their links, so all run at once, each in a network of its own.
    before(async function () {
      if (!(await Namespaces.allowed())) this.skip()
      for (const situation of Object.values(SITUATIONS)) outcomes.set(situation, run(situation))
      finished = Promise.allSettled(outcomes.values())
    })

    after(() => finished)

    for (const [title, situation] of Object.entries(SITUATIONS)) it(title, () => outcomes.get(situation))

    it('publishes to eight nodes at once over 256 kbit/s', () => run(sharedUplink))
  }
)
