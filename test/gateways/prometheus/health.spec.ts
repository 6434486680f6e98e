import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { createNode, type Node } from '../../../src/index.ts'
import { createLoadingNode } from '../../../src/node/create.ts'
import { temporaryFolder } from '../../kit/folder.ts'
import { until } from '../../kit/until.ts'

const observability = { listen: '127.0.0.1:0', token: 'a-token-of-enough-length' }

async function get(node: Node, path: string): Promise<string> {
  const response = await fetch(new URL(path, node.endpoints[0]))
  return `${response.status} ${await response.text()}`.trim()
}

describe('health probes', () => {
  it('need no token, and follow a node from loading to draining', async () => {
    let loading = true
    await using node = await createLoadingNode({ observability }, () => loading)
    assert.equal(await get(node, '/metrics'), '401')
    assert.equal(await get(node, '/readyz'), '503 starting')
    loading = false
    assert.equal(await get(node, '/readyz?verbose'), '200 ready')
    const job = Promise.withResolvers<void>()
    const worker = await node.agent('worker', { receive: () => job.promise })
    await worker.send('worker', 1, { delivery: 'at-most-once' })
    const stopped = node.stop({ timeout: 60_000 })
    const answers = [await get(node, '/readyz'), await get(node, '/healthz')]
    job.resolve()
    await stopped
    assert.deepEqual(answers, ['503 draining', '200 ok'])
  })

  it('report a seed as ready if its bootstrap name leads only to itself', async () => {
    await using former = await createNode()
    const port = String(former.multiaddrs[0]).split('/')[4]
    await former.stop()
    const bootstrap = [`/dns4/localhost/tcp/${port}`]
    await using early = await createNode({ observability, bootstrap })
    assert.equal(await get(early, '/readyz'), '503 joining')
    await early.stop()
    await using seed = await createNode({ observability, bootstrap, listen: [`/ip4/127.0.0.1/tcp/${port}`] })
    // A seed without a disk first waits for former peers.
    await until('the seed to be ready', async () => (await get(seed, '/readyz')) === '200 ready', 10_000)
  })

  it('report starting while the first agents wait for the control plane', async () => {
    await using node = await createNode({ observability })
    const register = (signal: AbortSignal): Promise<unknown> =>
      node.agent('worker', { coordinated: true, timeout: 60_000, signal }).catch(() => {})
    for (const expected of ['503 starting', '200 ready']) {
      const controller = new AbortController()
      const registering = register(controller.signal)
      assert.equal(await get(node, '/readyz'), expected)
      controller.abort()
      await registering
      assert.equal(await get(node, '/readyz'), '200 ready')
    }
  })

  it('report ready from the first join on', async () => {
    await using folder = await temporaryFolder()
    const bootstrap = join(folder.path, 'peers.txt')
    await using node = await createNode({ observability, bootstrap })
    assert.equal(await get(node, '/readyz'), '503 joining')
    await using peer = await createNode()
    await writeFile(bootstrap, String(peer.multiaddrs[0]))
    await node.ready({ timeout: 60_000 })
    await peer.stop()
    await until('the peer to leave', () => node.peers().length === 0)
    assert.equal(await get(node, '/readyz'), '200 ready')
  })
})
