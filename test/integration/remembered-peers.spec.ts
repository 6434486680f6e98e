import assert from 'node:assert/strict'
import { once } from 'node:events'
import { readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { withRecoveryPlan } from '../../src/consensus/replica/offline.ts'
import { createNode, type Node, type NodeOptions } from '../../src/index.ts'
import { restoreData } from '../../src/node/data-folder.ts'
import { freePort } from '../kit/free-port.ts'
import { hostProcess } from '../kit/host-process.ts'
import { recordingLogger } from '../kit/logger.ts'
import { restartableNodes } from '../kit/restartable-nodes.ts'
import { issueRoles } from '../kit/roles.ts'
import { until } from '../kit/until.ts'

/** Several rounds of dials to remembered peers. */
const SEARCH_MS = 3_500

describe('remembered peers [slow]', () => {
  const { dataDir, settle, end } = restartableNodes()
  const ports = new Map<string, number>()
  beforeEach(() => ports.clear())

  async function at(name: string): Promise<string[]> {
    if (!ports.has(name)) ports.set(name, await freePort())
    return [`127.0.0.1:${ports.get(name)}`]
  }

  /** By default a node keeps its folder and port, and joins through "seed". */
  async function start(name: string, options: NodeOptions = {}): Promise<Node> {
    const bootstrap = name === 'seed' ? [] : await at('seed')
    const defaults = { name, dataDir: dataDir(name), listen: await at(name), bootstrap, logger: false as const }
    return settle(await createNode({ ...defaults, ...options }), [])
  }

  async function trio(all: NodeOptions = {}, ofA: NodeOptions = {}): Promise<[Node, Node, Node]> {
    const nodes = [await start('seed', all), await start('a', { ...all, ...ofA }), await start('b', all)] as const
    await Promise.all(nodes.map((node) => node.ready({ peers: 2 })))
    return [...nodes]
  }

  const names = (node: Node): string[] =>
    node
      .peers()
      .map(({ name }) => name)
      .sort()
  const sees = (node: Node, ...expected: string[]): Promise<void> =>
    until(`${node.name} to see ${expected}`, () => names(node).join() === expected.join(), 20_000)

  async function stop(...nodes: Node[]): Promise<void> {
    for (const node of nodes) await end(node)
  }

  it('form the mesh again without the seed, after a node has restarted twice alone', async () => {
    await stop(...(await trio()))
    for (let i = 0; i < 2; i++) {
      const alone = await start('b')
      await sleep(600)
      await stop(alone)
    }
    const b = await start('b', { listen: [] })
    await start('a')
    await sees(b, 'a')
  })

  it('are found by a seed at a new address, with certificates', async () => {
    await using issuer = await issueRoles(['member'], [])
    const options = { security: issuer.as('member').security!, nat: true }
    const [seed] = await trio(options)
    await stop(seed)
    await sees(await start('seed', { ...options, listen: await at('elsewhere') }), 'a', 'b')
  })

  it('are found over QUIC', async () => {
    const options = { transports: { quic: true, tcp: false }, listen: ['/ip4/127.0.0.1/udp/0/quic-v1'] }
    const seed = await start('seed', options)
    await start('a', { ...options, bootstrap: seed.multiaddrs })
    await seed.ready()
    await stop(seed)
    await sees(await start('seed', options), 'a')
  })

  it('survive a kill that loses unsynced writes', async () => {
    const [seed] = await trio()
    const options = { dataDir: dataDir('c'), bootstrap: await at('seed') }
    await using host = await hostProcess(new URL('./scripts.ts', import.meta.url), options, {})
    await until('the record', async () => {
      const store = join(dataDir('c'), 'store')
      const logs = (await readdir(store)).filter((name) => name.endsWith('.log'))
      const texts = await Promise.all(logs.map((name) => readFile(join(store, name), 'latin1')))
      return texts.join().includes(`/tcp/${ports.get('a')}/`)
    })
    await host.kill()
    await stop(seed)
    await sees(await start('c'), 'a', 'b')
  })

  it('are found while the bootstrap address is silent', async () => {
    const [seed, a] = await trio()
    await stop(a, seed)
    const hole = createServer((socket) => socket.resume().on('error', () => {}))
    await once(hole.listen(ports.get('seed'), '127.0.0.1'), 'listening')
    try {
      await sees(await start('a', { listen: [] }), 'b')
    } finally {
      hole.close()
    }
  })

  it('are found while the bootstrap file is missing', async () => {
    const bootstrap = dataDir('peers.txt')
    await writeFile(bootstrap, await at('seed'))
    const [, a] = await trio({}, { bootstrap })
    await stop(a)
    await rm(bootstrap)
    await sees(await start('a', { bootstrap }), 'b', 'seed')
  })

  it('are kept when the bootstrap peer keeps only its peer ID', async () => {
    const seed = await start('seed')
    await start('b', { dataDir: undefined })
    const a = await start('a', { bootstrap: seed.multiaddrs })
    await a.ready({ peers: 2 })
    await stop(a, seed)
    const bootstrap = [`/ip4/127.0.0.1/tcp/${await freePort()}/p2p/${seed.peerId}`]
    await sees(await start('a', { bootstrap, listen: [] }), 'b')
  })

  it('lead to a peer that only a relay reaches', async () => {
    const [seed, a, b] = await trio({}, { listen: [] })
    const hidden = await start('hidden', { listen: [] })
    await hidden.agent('worker', { handle: { ask: () => 1 } })
    await until('a circuit', () => hidden.multiaddrs.join().includes(`${b.peerId}/p2p-circuit`))
    await stop(a, seed)
    const back = await start('a', { listen: [] })
    await sees(back, 'b', 'hidden')
    assert.equal((await (await back.agent('caller')).request('worker', 0, { type: 'ask', timeout: 20_000 })).data, 1)
  })

  it('leave a first node ready and quiet if they are dead or replaced by strangers', async () => {
    await stop(...(await trio()))
    const stranger = await start('a', { dataDir: undefined, bootstrap: [] })
    const lines: string[] = []
    const log = (_: unknown, line: string): void => void lines.push(line)
    const [listen] = await at('probes')
    const logger = { debug: log, info: log, warn: log, error: log }
    const seed = await start('seed', { logger, observability: { listen } })
    // It first gives its former peers a few seconds to connect.
    await until('the seed to be ready', async () => (await fetch(`http://${listen}/readyz`)).status === 200, 10_000)
    await sleep(SEARCH_MS)
    assert.deepEqual([names(seed), names(stranger), lines], [[], [], []])
  })

  for (const nat of [false, true]) {
    it(`do not merge two meshes when a folder moves from one to the other, with nat: ${nat}`, async () => {
      await stop(...(await trio({ nat })))
      const other = await start('other', { bootstrap: [], nat })
      const { logger, entries } = recordingLogger()
      await start('a', { bootstrap: await at('other'), logger, nat })
      const b = await start('b', { nat })
      await sees(other, 'a')
      await sleep(SEARCH_MS)
      assert.deepEqual([names(other), names(b)], [['a'], []])
      assert.equal(entries('peers-forgotten')[0]?.fields.reason, 'bootstrap-changed')
    })
  }

  it('are discarded when the bootstrap address leads to another mesh', async () => {
    const [seed, a, b] = await trio()
    await stop(a, b, seed)
    const other = await start('other', { listen: await at('seed'), bootstrap: [] })
    const moved = await start('a')
    await moved.ready()
    await stop(moved, other)
    const nodes = [await start('a'), await start('b')]
    await sleep(SEARCH_MS)
    assert.deepEqual(nodes.map(names), [[], []])
  })

  it('are not dialled from a restored backup', async () => {
    const [seed] = await trio()
    await stop(seed)
    const again = await start('seed')
    await again.backup(dataDir('backup.tar.gz'))
    await stop(again)
    await restoreData(dataDir('drill'), dataDir('backup.tar.gz'))
    const drill = await start('drill', { bootstrap: [] })
    await sleep(SEARCH_MS)
    assert.deepEqual(names(drill), [])
  })

  it('are not dialled after a recovery', async () => {
    const seed = await start('seed', { controlPlane: { expect: 1 } })
    await start('a')
    await seed.ready()
    await seed.jobs.list()
    await stop(seed)
    await withRecoveryPlan(dataDir('seed'), 'control-plane', String(seed.peerId), {}, ({ confirm }) => confirm())
    const drill = await start('seed', { listen: [] })
    await sleep(SEARCH_MS)
    assert.deepEqual(names(drill), [])
  })
})
