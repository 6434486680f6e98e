import assert from 'node:assert/strict'
import { type HostProcess, hostProcess } from '../kit/host-process.ts'
import { Namespaces } from '../kit/namespaces.ts'
import { needs } from '../kit/programs.ts'
import { ShapedLink } from '../kit/shaped-link.ts'
import { until } from '../kit/until.ts'
import type { TransportMode } from './transport-choice-script.ts'

type Host = HostProcess<typeof import('./transport-choice-script.ts')>

const SCRIPT = new URL('./transport-choice-script.ts', import.meta.url)
/**
 * Only `npm run test:transport-choice` sets the rounds and compares times, which needs a quiet machine. A lost packet
 * makes a request four times slower, so the means of rounds of sixty requests vary by 10 %.
 */
const ROUNDS = Number(process.env['TRANSPORT_ROUNDS'] ?? 0)
const REQUESTS = Number(process.env['TRANSPORT_REQUESTS'] ?? 60)
const TRANSPORTS = ['chosen', 'tcp', 'quic'] as const
const WORSE = 1.1

needs('ip', 'nft', 'vde_switch', 'wirefilter').describe('the transport between two hosts [slow]', function () {
  this.timeout(120_000 + ROUNDS * (10_000 + REQUESTS * 500))
  const stack = new AsyncDisposableStack()
  let link: ShapedLink
  let near: Host
  let far: Host

  before(async function () {
    if (!(await Namespaces.allowed())) this.skip()
    link = stack.use(await ShapedLink.create())
    const start = async (host: 0 | 1): Promise<Host> =>
      stack.use(await hostProcess(SCRIPT, {}, undefined, link.namespace(host)))
    ;[near, far] = await Promise.all([start(0), start(1)])
  })
  after(() => stack.disposeAsync())

  /** Starts a node on each host. A node's distance estimate takes over a minute to rise, so shape the link first. */
  async function connect(mode: TransportMode): Promise<void> {
    const addresses = await far.call('open', mode, link.address(1), [])
    await far.call('serve', mode)
    await near.call('open', mode, link.address(0), addresses)
  }

  /** Sends requests until the transport is selected, and returns the reason. */
  async function takes(mode: TransportMode, transport: string): Promise<string> {
    let choice = { transport: '', reason: '' }
    const isSelected = async (): Promise<boolean> => {
      await near.call('ask', mode, 5)
      choice = await near.call('choice', mode, 10)
      return choice.transport === transport
    }
    await until(`requests over ${transport}`, isSelected, 90_000).catch((cause) => {
      throw new Error(`the last choice was ${JSON.stringify(choice)}`, { cause })
    })
    return choice.reason
  }

  it('changes under packet loss', async () => {
    await connect('another')
    await takes('another', 'tcp')
    // If QUIC lost packets too, TCP could be faster, and the node would keep using it.
    await using _ = await link.loseTcp(0.08)
    assert.match(await takes('another', 'quic'), /ms round trip/)
  })

  it('depends on distance and message size', async () => {
    await link.shape({ delay: 25 })
    await connect('chosen')
    // On a busy machine, late replies can look like loss.
    assert.match(await takes('chosen', 'quic'), /^(distant peer|lossy path).*ms round trip/)
    assert.match((await near.call('choice', 'chosen', 10)).others.join(), /tcp: .*ms round trip/)
    assert.equal((await near.call('choice', 'chosen', 100_000)).transport, 'tcp')
  })

  it('is QUIC on a distant path with packet loss', async () => {
    await link.shape({ delay: 15, loss: 0.03 })
    assert.match(await takes('chosen', 'quic'), /ms round trip/)
  })

  if (ROUNDS === 0) return

  it('matches the best alternative under packet loss', async () => {
    await link.shape({})
    for (const mode of ['tcp', 'quic'] as const) await connect(mode)
    await link.shape({ delay: 15, loss: 0.03 })
    const means: Record<(typeof TRANSPORTS)[number], number[]> = { chosen: [], tcp: [], quic: [] }
    for (let round = 0; round < ROUNDS; round++) {
      // Rotate the order, so that each transport goes first equally often.
      for (const i of TRANSPORTS.keys()) {
        const mode = TRANSPORTS[(round + i) % TRANSPORTS.length]!
        const taken = await near.call('ask', mode, REQUESTS)
        means[mode].push(taken.reduce((sum, ms) => sum + ms, 0) / REQUESTS)
      }
    }
    const best = median(means.tcp) < median(means.quic) ? 'tcp' : 'quic'
    const ratios = means.chosen.map((mean, round) => mean / means[best][round]!)
    const [low, high] = interval(ratios)
    const { transport } = await near.call('choice', 'chosen', 10)
    console.log(
      `    ${transport}, chosen, takes ${median(ratios).toFixed(2)} times as long as ${best} alone (${low.toFixed(2)} to ${high.toFixed(2)}, ${ROUNDS} pairs)`
    )
    // Single rounds are noisy, so fail only if they consistently favour another transport.
    assert.ok(low <= WORSE, ratios.join(' '))
  })
})

function median(values: readonly number[]): number {
  return values.toSorted((a, b) => a - b)[values.length >> 1]!
}

/** A distribution-free 95 % confidence interval for the median, from the sign test. */
function interval(values: readonly number[]): [low: number, high: number] {
  const sorted = values.toSorted((a, b) => a - b)
  const outside = Math.max(0, Math.floor(values.length / 2 - 0.98 * Math.sqrt(values.length)))
  return [sorted[outside]!, sorted[values.length - 1 - outside]!]
}
