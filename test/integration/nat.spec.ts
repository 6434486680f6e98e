import assert from 'node:assert/strict'
import type { NodeOptions } from '../../src/index.ts'
import { type HostProcess, hostProcess } from '../kit/host-process.ts'
import { Namespaces } from '../kit/namespaces.ts'
import { NatNetwork, type NatType } from '../kit/nat-network.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'

type Host = HostProcess<typeof import('./nat-script.ts')>

const SCRIPT = new URL('./nat-script.ts', import.meta.url)

/** A relay with a public address, and two hosts behind routers of their own. */
class Neighbours implements AsyncDisposable {
  readonly #stack = new AsyncDisposableStack()
  homes!: NatNetwork
  relay!: Host
  left!: Host
  right!: Host

  /** With `apart`, the hosts can reach each other only through the relay until the left router is told to `join`. */
  static async create(
    translations: readonly [NatType, NatType],
    options: NodeOptions,
    apart = false
  ): Promise<Neighbours> {
    const neighbours = new Neighbours()
    try {
      await neighbours.#create(translations, options, apart)
      return neighbours
    } catch (error) {
      await neighbours[Symbol.asyncDispose]()
      throw error
    }
  }

  async #create(translations: readonly [NatType, NatType], options: NodeOptions, apart: boolean): Promise<void> {
    const homes = this.#stack.use(await NatNetwork.create(1, translations))
    this.homes = homes
    if (apart) await homes.part(0, 1)
    const listen = (address: string): string[] =>
      options.transports?.quic === true ? [`/ip4/${address}/udp/4001/quic-v1`] : [`/ip4/${address}/tcp/4001`]
    const start = async (name: string, address: string, place: string, bootstrap: string[]): Promise<Host> => {
      const given = { name, nat: true, ...options, listen: listen(address), bootstrap }
      return this.#stack.use(await hostProcess(SCRIPT, given, undefined, place))
    }
    this.relay = await start('relay', homes.publicAddress(0), homes.namespace('public-0'), [])
    const bootstrap = this.relay.addresses.slice(0, 1)
    ;[this.left, this.right] = await Promise.all([
      start('left', '0.0.0.0', homes.namespace('home-0'), bootstrap),
      start('right', '0.0.0.0', homes.namespace('home-1'), bootstrap)
    ])
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#stack.disposeAsync()
  }
}

needs('ip', 'nft').describe('hosts behind NAT [slow]', function () {
  this.timeout(300_000)

  before(async function () {
    // Skipped without network namespaces. The skip fails a run that forbids skips.
    if (!(await Namespaces.allowed())) this.skip()
  })

  it('meet at a relay, then talk directly over TCP, and lose nothing on the way', async () => {
    await using neighbours = await Neighbours.create(['preserving', 'preserving'], {}, true)
    const { relay, left, right } = neighbours
    await right.call('receiver', 'worker')
    const counting = left.call('count', 'worker')
    const more = async (): Promise<void> => {
      const before = (await right.call('taken')).length
      await until('more messages', async () => (await right.call('taken')).length > before + 100, 30_000)
    }
    await more()
    assert.equal(await left.call('wayTo', 'right'), 'relay')
    await neighbours.homes.join(0)
    await until('a direct connection', async () => (await left.call('wayTo', 'right')) === 'tcp', 150_000)
    await more()
    await left.call('enough')
    const { sent, ways } = await counting
    assert.deepEqual(ways, ['relay', 'tcp'])
    assert.deepEqual(
      [...new Set(await right.call('taken'))].sort((a, b) => a - b),
      Array.from({ length: sent }, (_, i) => i)
    )
    await until("the relay's reachability", async () => (await relay.call('reachability'))?.reachable === true)
    await until("the relay's view of a host", async () => (await left.call('reachability'))?.reachable === false)
  })

  it('talk directly over QUIC alone', async () => {
    await using neighbours = await Neighbours.create(['preserving', 'preserving'], {
      transports: { tcp: false, quic: true }
    })
    const { left, right } = neighbours
    await until('a direct connection', async () => (await left.call('wayTo', 'right')) === 'quic', 150_000)
    await right.call('receiver', 'worker')
    const counting = left.call('count', 'worker')
    await until('messages over it', async () => (await right.call('taken')).length > 100, 30_000)
    await left.call('enough')
    assert.deepEqual((await counting).ways, ['quic'])
  })

  it('keep using the relay behind a symmetric NAT', async () => {
    await using neighbours = await Neighbours.create(['symmetric', 'symmetric'], {})
    const { left, right } = neighbours
    await right.call('receiver', 'worker')
    const counting = left.call('count', 'worker')
    await until('messages', async () => (await right.call('taken')).length > 500, 60_000)
    await left.call('enough')
    assert.deepEqual((await counting).ways, ['relay'])
    assert.equal(await left.call('wayTo', 'right'), 'relay')
  })
})
