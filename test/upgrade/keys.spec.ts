import assert from 'node:assert/strict'
import { releaseRoot, SECOND_RELEASE } from '../../scripts/release.ts'
import { createNode, type Message, type Node } from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { importRelease } from '../kit/import-release.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'

const security = { rotateAfter: 1_000, overlap: 1_000, clockSkew: 500 }
const policy = [{ to: 'strict', sign: true }]

async function first(node: Node, topic: string): Promise<Message> {
  await using subscription = (await node.agent('ledger')).subscribe(topic, { from: 'start' })
  return (await subscription[Symbol.asyncIterator]().next()).value
}

needs('git', 'tar').describe('publications with expired keys in a mesh with both releases [slow]', () => {
  it('are read as before, or reported with ERR_GAP', async function () {
    // The first run installs the releases.
    this.timeout(300_000)
    await using folder = await temporaryFolder()
    await using cleanup = new AsyncDisposableStack()
    const current = cleanup.use(await createNode({ dataDir: `${folder.path}/current`, security }))
    const bootstrap = current.multiaddrs.map(String)
    const strict = cleanup.use(await createNode({ bootstrap, security: { ...security, policy }, logLevel: 'silent' }))
    const released: Node[] = []
    for (const root of [releaseRoot(), releaseRoot(SECOND_RELEASE)]) {
      const dataDir = `${folder.path}/${released.length}`
      released.push(cleanup.use(await (await importRelease(root)).createNode({ dataDir, bootstrap, security })))
    }
    const publishers = [current, ...released]
    for (const [i, node] of publishers.entries()) {
      await node.ready({ peers: 3 })
      await using till = await node.agent('till')
      await till.publish(`lenient.${i}`, i, { sign: true, durable: true })
      if (i === 1) await till.publish('strict', i, { sign: true, durable: true })
    }
    await until('the keys to expire', () => publishers.every((node) => node.keys.list().length === 0))

    assert.equal((await first(strict, 'lenient.0')).security?.signed, true)
    for (const [i, node] of released.entries()) {
      const [fromCurrent, fromRelease] = [await first(node, 'lenient.0'), await first(strict, `lenient.${i + 1}`)]
      assert.deepEqual([fromCurrent.data, fromCurrent.security?.signed], [0, undefined])
      assert.deepEqual([fromRelease.data, fromRelease.security], [i + 1, undefined])
    }
    await assert.rejects(first(strict, 'strict'), { code: 'ERR_GAP', message: /no longer has the signing key/ })
  })
})
