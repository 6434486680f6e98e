import assert from 'node:assert/strict'
import { PROTOCOL } from '../../protocols/point-to-point/constants.ts'
import type { ConnectionTransport } from '../../src/base/ports.ts'
import type { LinkTable } from '../../src/links/link-table.ts'
import type { LinkHandler } from '../../src/links/types.ts'
import type { Distance } from '../../src/selection/core/distance.ts'
import { PathMonitor } from '../../src/selection/path-monitor.ts'
import type { PathChange } from '../../src/selection/peer-paths.ts'
import { CountingClock } from '../base/counting-clock.ts'
import { type LinkHost, linkHosts } from '../links/fixtures.ts'

const TRANSPORTS = ['tcp', 'quic'] as const

/** Two hosts exchanging messages, with the first one's transport choices. */
async function fixture(latency: readonly [number, number], own: readonly ConnectionTransport[] = TRANSPORTS) {
  const { world, time, a, b } = await linkHosts(2, { streamsPerPeer: 64 }, { latency, transports: TRANSPORTS })
  const handler: LinkHandler = {
    protocol: PROTOCOL,
    lanes: ['control', 'normal', 'bulk'],
    frame: (link, _, { length }) => link.consumed(length)
  }
  for (const { table } of [a, b]) table.register(handler)
  const changes: PathChange[] = []
  const { host } = a.place.network
  const path: { distance: Distance } = { distance: 'near' }
  const paths = new PathMonitor({
    host,
    links: a.table,
    clock: a.place.clock,
    own: new Set(own),
    distance: () => path.distance,
    changed: (change) => changes.push(change)
  })
  const talk = async (ms: number): Promise<void> => {
    for (let at = 0; at < ms; at += 500) {
      a.table.to(b.peer, PROTOCOL, 'normal', paths.transport(b.peer, 'normal')).send(0x10, Uint8Array.of(1), true)
      await time.advance(500)
    }
  }
  return { world, time, a, b, path, paths, changes, talk }
}

const opened = ({ place }: LinkHost, peer: string): string[] =>
  place.network.host.connections(peer).map(({ transport }) => transport)

describe('PathMonitor', () => {
  it('opens no second connection to a nearby peer', async () => {
    const { a, b, paths, talk } = await fixture([0.2, 0.3])
    await talk(20_000)
    assert.deepEqual(opened(a, b.peer), ['tcp'])
    assert.equal(paths.transport(b.peer, 'normal'), undefined)
    assert.equal(paths.explain(b.peer, 'normal')?.transport, 'tcp')
  })

  it('moves nearby peers to the preferred transport', async () => {
    const { time, a, b, paths, changes, talk } = await fixture([0.2, 0.3])
    const { host } = a.place.network
    await time.run(host.open(b.peer, `${PROTOCOL}/control`, { transport: 'quic' }), 1_000)
    assert.equal(host.transportTo(b.peer), 'quic')
    await talk(10_000)
    assert.deepEqual([changes[0]?.from, changes[0]?.to], ['quic', 'tcp'])
    assert.equal(paths.transport(b.peer, 'normal') ?? host.transportTo(b.peer), 'tcp')
  })

  it('follows a change of distance in both directions', async () => {
    const { b, path, paths, talk } = await fixture([20, 25])
    for (const [distance, transport] of [
      ['near', undefined],
      ['far', 'quic'],
      ['near', undefined]
    ] as const) {
      path.distance = distance
      await talk(10_000)
      assert.equal(paths.transport(b.peer, 'normal'), transport, distance)
    }
  })

  it('switches to a better transport, and back when it fails', async () => {
    const { world, a, b, paths, changes, talk } = await fixture([20, 25])
    world.detour('quic', 0.3)
    await talk(20_000)
    assert.equal(paths.transport(b.peer, 'normal'), 'quic')
    assert.deepEqual(opened(a, b.peer).sort(), ['quic', 'tcp'])
    world.detour('quic', Number.POSITIVE_INFINITY)
    await talk(20_000)
    assert.equal(paths.transport(b.peer, 'normal'), undefined)
    assert.deepEqual(
      changes.filter(({ traffic }) => traffic === 'small').map(({ from, to }) => [from, to]),
      [
        ['tcp', 'quic'],
        ['quic', 'tcp']
      ]
    )
  })

  it('leaves a transport as soon as it has no connection', async () => {
    const { world, time, a, b, paths, talk } = await fixture([20, 25])
    world.detour('quic', 0.3)
    await talk(20_000)
    assert.equal(paths.transport(b.peer, 'normal'), 'quic')
    // Resumable links outlive their connection, so no probe fails.
    a.place.network.host.connections = () => [{ transport: 'tcp', roundTrip: undefined }]
    await time.advance(300)
    assert.equal(paths.transport(b.peer, 'normal'), undefined)
  })

  it('keeps probing a non-default transport while it is in use', async () => {
    const { world, b, paths, talk } = await fixture([1.2, 1.3])
    world.detour('quic', 0.4)
    await talk(20_000)
    assert.equal(paths.transport(b.peer, 'normal'), 'quic')
    world.detour('tcp', 0.7)
    await talk(60_000)
    assert.equal(paths.transport(b.peer, 'normal'), 'quic')
    world.detour('quic', 20)
    await talk(60_000)
    assert.equal(paths.transport(b.peer, 'normal'), undefined)
  })

  it('backs off from a broken transport and uses it once it recovers [slow]', async () => {
    const { world, a, b, paths, talk } = await fixture([20, 25])
    const { host } = a.place.network
    const open = host.open.bind(host)
    const tried: number[] = []
    host.open = async (peer, protocol, options) => {
      if (options?.transport !== 'quic') return open(peer, protocol, options)
      tried.push(world.time.now)
      if (tried.at(-1)! < 600_000) throw new Error('its router lets nobody in')
      return open(peer, protocol, options)
    }
    await talk(600_000)
    assert.ok(tried.length < 20, `${tried.length} dials in ten minutes`)
    world.detour('quic', 0.3)
    await talk(180_000)
    assert.equal(paths.transport(b.peer, 'normal'), 'quic')
  })

  it('selects the highest throughput under bulk load [slow]', async () => {
    const { world, time, a, b, paths, changes } = await fixture([100, 120])
    world.detour('quic', 0.3)
    const part = new Uint8Array(65_536)
    const way: string[] = []
    for (let at = 0; at < 60_000; at += 50) {
      const link = a.table.to(b.peer, PROTOCOL, 'bulk', paths.transport(b.peer, 'bulk'))
      while (link.writable) link.send(0x10, part, true)
      await time.advance(50)
      way.push(paths.transport(b.peer, 'bulk') ?? 'tcp')
    }
    assert.deepEqual([way[100], way.at(-1)], ['tcp', 'quic'])
    assert.deepEqual(new Set(changes.map(({ traffic }) => traffic)), new Set(['small', 'bulk']))
    const { reason, runnersUp } = paths.explain(b.peer, 'bulk')!
    assert.match(`${reason} ${runnersUp[0]!.reason}`, /MiB.*MiB/)
  })

  it('keeps a transport whose probes wait behind data', async () => {
    const { world, a, b, paths, changes, talk } = await fixture([20, 25])
    await talk(10_000)
    world.setLink('a', { bandwidth: 32_000 })
    const link = a.table.to(b.peer, PROTOCOL, 'control', paths.transport(b.peer, 'control'))
    for (let i = 0; i < 16; i++) link.send(0x10, new Uint8Array(32_768), true)
    await talk(10_000)
    assert.deepEqual(changes, [])
  })

  it('stops probing idle peers', async () => {
    const { world, time, b, paths, talk } = await fixture([20, 25])
    await talk(5_000)
    await time.advance(65_000)
    const before = world.trace.lines.length
    await time.advance(60_000)
    // The hosts' own connection check goes on while they have two connections. It uses no link.
    const onLinks = world.trace.lines.slice(before).filter((line) => !/\bp[io]ng\b/.test(line))
    assert.deepEqual(onLinks, [])
    assert.equal(paths.explain(b.peer, 'normal'), undefined)
  })

  it('does nothing with a single transport', async () => {
    const { paths, b, talk } = await fixture([20, 25], ['tcp'])
    await talk(5_000)
    assert.equal(paths.explain(b.peer, 'normal'), undefined)
  })

  it('does not mistake a local stall for a path failure', async () => {
    const clockwork = new CountingClock()
    const { clock } = clockwork
    let answering = true
    const late: (() => void)[] = []
    const linkOver = (transport: string) => ({
      peer: 'b',
      direction: 'outbound',
      carriesAgentTraffic: true,
      lane: 'control',
      attached: true,
      lastActive: clockwork.now,
      carried: clockwork.now,
      echo: () => {
        const ms = transport === 'quic' ? 5 : 20
        return answering ? Promise.resolve(ms) : new Promise<number>((resolve) => late.push(() => resolve(ms)))
      }
    })
    const links = {
      all: () => [linkOver('tcp')],
      to: (...[, , , over = 'tcp']: string[]) => linkOver(over),
      moved() {}
    }
    const changes: PathChange[] = []
    const paths = new PathMonitor({
      host: {
        offers: () => [...TRANSPORTS],
        connections: () => TRANSPORTS.map((transport) => ({ transport, roundTrip: undefined })),
        transportTo: () => 'tcp'
      },
      links: links as unknown as LinkTable,
      clock: { ...clock, now: () => clockwork.now },
      own: new Set(TRANSPORTS),
      distance: () => 'near',
      changed: (change) => changes.push(change)
    })
    const pass = async (ms: number, step = 250): Promise<void> => {
      for (const end = clockwork.now + ms; clockwork.now < end; await new Promise(setImmediate)) {
        clockwork.now += step - 1
        clockwork.tick()
      }
    }
    await pass(30_000)
    assert.equal(paths.transport('b', 'normal'), 'quic')
    answering = false
    await pass(1_000)
    await pass(5_000, 5_000)
    answering = true
    for (const answer of late) answer()
    await new Promise(setImmediate)
    await pass(30_000)
    assert.deepEqual(
      changes.map(({ to }) => to),
      ['quic']
    )
    paths.stop()
  })
})
