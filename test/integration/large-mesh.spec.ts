import assert from 'node:assert/strict'
import { type HostProcess, hostProcess } from '../kit/host-process.ts'
import { until } from '../kit/until.ts'

type Scripts = typeof import('./many-nodes.ts')

const script = new URL('./many-nodes.ts', import.meta.url)
/** `npm run test:large-mesh` uses 100 nodes. */
const NODES = Number(process.env['NODES'] ?? 16)
const PROCESSES = 4
const EACH = NODES / PROCESSES
/** Default options, except that a small run needs a full-mesh limit that it outgrows. */
const limits = NODES > 50 ? {} : { fullMesh: 8 }
/** Only bounds the duration of a failing run. */
const TIMEOUT_MS = NODES * 10_000

describe(`${NODES} nodes in ${PROCESSES} processes [slow]`, function () {
  this.timeout(2 * TIMEOUT_MS)
  let hosts: HostProcess<Scripts>[]

  const overlays = async () => (await Promise.all(hosts.map((host) => host.call('overlays')))).flat()
  const news = async () => (await Promise.all(hosts.map((host) => host.call('news')))).flat()

  before(async () => {
    const first = await hostProcess<Scripts>(script, { name: 'host-0', limits })
    const options = { bootstrap: first.addresses, limits }
    const names = Array.from({ length: PROCESSES - 1 }, (_, i) => `host-${i + 1}`)
    hosts = [first, ...(await Promise.all(names.map((name) => hostProcess<Scripts>(script, { name, ...options }))))]
    // Nodes join through the first node of their process, because a single bootstrap node would be a bottleneck.
    const populated = hosts.map((host) => host.call('populate', EACH, { bootstrap: host.addresses, limits }))
    await Promise.all(populated)
  })
  after(() => Promise.all(hosts.map((host) => host.kill())))

  it('join and switch to HyParView above the full-mesh limit', async () => {
    const settled = async () =>
      (await overlays()).every(
        ({ members, type, neighbours }) =>
          members === NODES - 1 && type === 'hyparview' && neighbours >= 3 && neighbours <= 8
      )
    await until('every node knows all others and has a few neighbours', settled, TIMEOUT_MS)
  })

  it('resolve an agent from every node and receive a publication once each', async () => {
    const home = await hosts[1]!.call('residents')
    await hosts[1]!.call('register', EACH - 1, 'oracle')
    // A node on a busy machine may shed a request, so retry.
    for (const host of hosts) {
      const found = async () => (await host.call('ask', 0, 'oracle')) === home[EACH - 1]!.peerId
      await until('an answer of the oracle', found, TIMEOUT_MS)
    }
    await Promise.all(hosts.map((host) => host.call('listen', 'news')))
    for (let i = 0; i < 10; i++) await hosts[i % PROCESSES]!.call('publish', 'news', i)
    const isComplete = async () => (await news()).every((all) => all.length >= 10)
    try {
      await until('ten publications everywhere', isComplete, TIMEOUT_MS)
    } finally {
      // After a timeout too, this shows which node lacks which publication.
      const received = (await news()).map((all) => all.toSorted().join())
      assert.deepEqual(received, Array(NODES).fill('0,1,2,3,4,5,6,7,8,9'))
    }
  })

  it('leave without isolating any node', async () => {
    const leaving = Math.ceil(EACH / 4)
    await Promise.all(hosts.map((host) => host.call('leave', leaving)))
    const rest = NODES - PROCESSES * leaving
    const noticed = async () => (await overlays()).every(({ members }) => members === rest - 1)
    await until('the remaining nodes know that the others have left', noticed, TIMEOUT_MS)
    await hosts[2]!.call('publish', 'news', 'last')
    await until(
      'the publication to reach all remaining nodes',
      async () => (await news()).every((all) => all.includes('last')),
      TIMEOUT_MS
    )
  })
})
