import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { addToTotal, type DataFixture, EXACTLY_ONCE, NUMBERS, SECURITY, SPILL } from '../../scripts/upgrade/data.ts'
import { type Files, readFixture, writeFiles } from '../../scripts/upgrade/fixtures.ts'
import {
  type Agent,
  type AgentHandlers,
  createNode,
  type KeyValueGroup,
  type Node,
  type Subscription
} from '../../src/index.ts'
import { backupData, restoreData, verifyData } from '../../src/node/data-folder.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { until } from '../kit/until.ts'
import { rewindClock } from './clock.ts'

const first = readFixture<DataFixture>('data')
const latest = readFixture<DataFixture>('data-latest')

describe('a data folder written by the first release', () => opensWhole(first))
describe('a data folder written by the second release', () => opensWhole(latest))
describe('a backup written by the second release', () =>
  opensWhole(latest, async (file) => writeFile(file, latest.backup!, 'base64')))
// The first release had no backups, but its folder may be backed up before the upgrade.
describe("a backup of the first release's folder", () => opensWhole(first, (file, folder) => backupData(folder, file)))

/** @param backUp Writes an archive of the unpacked folder, which is then restored and used instead. */
function opensWhole(fixture: DataFixture, backUp?: (file: string, folder: string) => Promise<unknown>): void {
  const cleanup = new AsyncDisposableStack()
  let node: Node
  let shop: Agent
  let group: KeyValueGroup
  let sequenced: Subscription

  async function unpack(files: Files): Promise<string> {
    const { path } = cleanup.use(await temporaryFolder())
    writeFiles(path, files)
    return path
  }

  async function dataFolder(): Promise<string> {
    const folder = await unpack(fixture.files)
    if (backUp === undefined) return folder
    const [file, restored] = [join(folder, 'node.tar.gz'), await unpack({})]
    await backUp(file, folder)
    await restoreData(restored, file)
    return restored
  }

  /** Registers an agent and returns what it receives, up to the message `last`. */
  async function deliveredTo(name: string, last: unknown, handlers: AgentHandlers = {}): Promise<unknown[]> {
    const received: unknown[] = []
    await node.agent(name, { ...handlers, receive: ({ data }) => void received.push(data) })
    await until(`the messages of ${name}`, () => received.includes(last))
    return received
  }

  async function readToEnd(subscription: Subscription): Promise<unknown[]> {
    const received: unknown[] = []
    for await (const { data } of subscription) {
      received.push(data)
      if (data === NUMBERS.at(-1)) break
    }
    return received
  }

  before(async () => {
    cleanup.use(rewindClock(fixture.recordedAt + 1_000))
    const options = { dataDir: await dataFolder(), security: SECURITY }
    assert.deepEqual((await verifyData(options.dataDir)).damage, [])
    // The second start reads whatever the first one migrated.
    await (await createNode(options)).stop({ drain: false })
    assert.ok(existsSync(join(options.dataDir, 'groups', 'manifest')))
    node = cleanup.use(await createNode(options))
    shop = await node.agent('shop')
    // A restored voter soon starts a new epoch, which compacts its log. The subscription must have read it by then.
    sequenced = shop.subscribe('sequenced', { name: 'sequenced', durable: true })
    group = await node.consensus('config', { voters: [node.peerId] })
    await sequenced.ready
  })
  after(() => cleanup.disposeAsync())

  it('keeps the encrypted identity, agent keys and revocations', async () => {
    assert.equal(String(node.peerId), fixture.peer)
    assert.partialDeepStrictEqual(node.keys.list(), [{ id: fixture.agentKey, agent: 'shop' }])
    assert.partialDeepStrictEqual(node.keys.revoked(), [{ key: fixture.revokedKey }])
    await assert.rejects(createNode({ dataDir: await unpack(fixture.files) }), { code: 'ERR_IDENTITY' })
  })

  it('keeps agent state, and recognises messages that were already sent or handled', async () => {
    const counter = await node.agent('counter')
    counter.receive(addToTotal, { delivery: 'exactly-once' })
    assert.equal(await counter.state.get('total'), 155)
    assert.equal((await shop.send('counter', 3, { ...EXACTLY_ONCE, id: 'sale-3' })).status, 'duplicate')
    await using sender = await createNode({ dataDir: await unpack(fixture.senderFiles), bootstrap: node.multiaddrs })
    const till = await sender.agent('till')
    // The key orders this message behind the stored one, which must not be counted again.
    await (await till.send('counter', 1_000, { ...EXACTLY_ONCE, key: 'till' })).settled
    assert.equal(await counter.state.get('total'), 1_155)
  })

  it('delivers the outbox', async () => {
    assert.deepEqual(await deliveredTo('absent', 10), NUMBERS)
    assert.deepEqual(await deliveredTo('vault', 'secret'), ['secret'])
  })

  it('replays a dead letter', async () => {
    const delivered = deliveredTo('failing', 'rejected')
    for await (const { id, code } of node.deadLetters.list()) {
      assert.equal(code, 'ERR_MAX_RETRIES')
      await node.deadLetters.replay(id)
    }
    assert.deepEqual(await delivered, ['rejected'])
  })

  it('resumes durable subscriptions and keeps the topic log', async () => {
    assert.deepEqual(await readToEnd(shop.subscribe('orders', { name: 'orders', durable: true })), NUMBERS.slice(3))
    assert.deepEqual(await readToEnd(sequenced), NUMBERS.slice(3))
    assert.deepEqual(await readToEnd(shop.subscribe('orders', { from: 'start' })), NUMBERS)
  })

  it('delivers what a mailbox and a subscription spilled', async () => {
    // The release had already moved four at-most-once messages into the mailbox's memory.
    assert.deepEqual(await deliveredTo('stuck', 10, SPILL), NUMBERS.slice(4))
    assert.deepEqual(await readToEnd(shop.subscribe('unread', SPILL)), NUMBERS)
  })

  it('keeps the Raft snapshot and log, with placements and coordinated state', async () => {
    for (const n of NUMBERS) assert.equal(await group.read(`key-${n}`), n)
    const ledger = await node.agent('ledger', { receive: addToTotal, placed: { group } })
    await (await shop.send('ledger', 100, EXACTLY_ONCE)).settled
    assert.equal(await ledger.state.get('total'), 155)
  })

  it('keeps a durable gossip map', async () => {
    const settings = node.gossip.map('settings', { durable: true })
    await until('the map to load', () => settings.size > 0)
    assert.equal(settings.get('limit'), 2n ** 70n)
  })

  if (fixture === first) return

  it('delivers messages that were attempted, or that refer to their schedule record', async () => {
    assert.deepEqual(await deliveredTo('busy', 'attempted'), ['attempted'])
    assert.deepEqual(await deliveredTo('late', 'due'), ['due'])
  })
}
