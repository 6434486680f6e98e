import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { createNode, type Message, type Node } from '../../src/index.ts'
import { CertificateArchive } from '../../src/security/keys/certificate-archive.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { until } from '../kit/until.ts'

const security = { rotateAfter: 1_000, overlap: 1_000, clockSkew: 500 }

async function first(node: Node, topic: string): Promise<Message> {
  await using ledger = await node.agent('ledger')
  return (await ledger.subscribe(topic, { from: 'start' })[Symbol.asyncIterator]().next()).value
}

describe('a signed publication whose expired key is not stored, as in a log of 0.1.0', () => {
  afterEach(() => mock.restoreAll())

  it('is read as unsigned, or reported with ERR_GAP if a policy requires the signature', async () => {
    mock.method(CertificateArchive.prototype, 'add', () => {})
    await using folder = await temporaryFolder()
    await using publisher = await createNode({ dataDir: folder.path, security })
    {
      await using till = await publisher.agent('till')
      for (const topic of ['lenient', 'strict']) await till.publish(topic, 1, { sign: true, durable: true })
    }
    await until('the key to expire', () => publisher.keys.list().length === 0)

    const policy = [{ to: 'strict', sign: true }]
    await using reader = await createNode({
      bootstrap: publisher.multiaddrs,
      security: { ...security, policy },
      logger: false
    })
    await reader.ready()
    const { data, security: protection } = await first(reader, 'lenient')
    assert.deepEqual([data, protection], [1, undefined])
    await assert.rejects(first(reader, 'strict'), { code: 'ERR_GAP', message: /no longer has the signing key/ })
  })
})
