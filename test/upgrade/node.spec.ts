import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { isSince, readFixture, versionsOf } from '../../scripts/upgrade/fixtures.ts'
import {
  addToTotal,
  BURST,
  EXACTLY_ONCE,
  HANDLED,
  type NodeFixture,
  NUMBERS,
  SECURITY,
  SPILL
} from '../../scripts/upgrade/scenarios/node.ts'
import {
  type Agent,
  type AgentHandlers,
  createNode,
  type KeyValueGroup,
  type Message,
  type Node,
  type Subscription
} from '../../src/index.ts'
import { backupData } from '../../src/node/data-folder.ts'
import { until } from '../kit/until.ts'
import { readUpTo, Upgrade } from './kit.ts'

const versions = ['0.1.0a', '0.1.0b', ...versionsOf('node')]

for (const version of versions) {
  const tier = version === versions.at(-1) ? ' [fast]' : ''
  describe(`a data folder of ${version}${tier}`, () =>
    opensWhole(version, (upgrade, { files }) => upgrade.unpack(files)))
  describe(`a backup of ${version}`, () =>
    opensWhole(version, async (upgrade, { files, backup }) =>
      upgrade.restore(backup ?? (await backUp(await upgrade.unpack(files))))
    ))
}

for (const version of versions.filter((version) => isSince(version, '0.5.0'))) {
  describe(`the remembered peers of ${version}`, () => {
    it('are dialled without a bootstrap address', async () => {
      const fixture = readFixture<NodeFixture>('node', version)
      await using upgrade = new Upgrade(fixture)
      await upgrade.start(await upgrade.unpack(fixture.files), { security: SECURITY })
      await until('a dial', () => upgrade.ports.refused.length > 0)
    })
  })
}

/** 0.1.0a had no backups, but its folder may be backed up before the upgrade. */
async function backUp(folder: string): Promise<string> {
  const file = join(folder, 'node.tar.gz')
  await backupData(folder, file)
  return readFile(file, 'base64')
}

function opensWhole(version: string, folderOf: (upgrade: Upgrade, fixture: NodeFixture) => Promise<string>): void {
  const fixture = readFixture<NodeFixture>('node', version)
  const readToEnd = (subscription: Subscription) => readUpTo(subscription, NUMBERS.at(-1))
  let upgrade: Upgrade
  let node: Node
  let shop: Agent
  let group: KeyValueGroup
  let sequenced: Subscription

  /** Registers an agent and returns what it receives, up to the message `last`. */
  async function deliveredTo(name: string, last: unknown, handlers: AgentHandlers = {}): Promise<unknown[]> {
    const received: unknown[] = []
    await node.agent(name, { ...handlers, receive: ({ data }) => void received.push(data) })
    await until(`the messages of ${name}`, () => received.includes(last))
    return received
  }

  before(async () => {
    upgrade = new Upgrade(fixture)
    const dataDir = await folderOf(upgrade, fixture)
    // The second start reads whatever the first one migrated.
    await (await upgrade.start(dataDir, { security: SECURITY })).stop({ drain: false })
    assert.ok(existsSync(join(dataDir, 'groups', 'manifest')))
    node = await upgrade.start(dataDir, { security: SECURITY })
    shop = await node.agent('shop')
    // A restored voter soon starts a new epoch, which compacts its log. The subscription must have read it by then.
    sequenced = shop.subscribe('sequenced', { name: 'sequenced', durable: true })
    group = await node.consensus('config', { voters: [node.peerId] })
    await sequenced.ready
  })
  after(() => upgrade.cleanup.disposeAsync())

  it('keeps the encrypted identity, agent keys and revocations', async () => {
    assert.equal(String(node.peerId), fixture.peer)
    assert.partialDeepStrictEqual(node.keys.list(), [{ id: fixture.agentKey, agent: 'shop' }])
    assert.partialDeepStrictEqual(node.keys.revoked(), [{ key: fixture.revokedKey }])
    await assert.rejects(createNode({ dataDir: await upgrade.unpack(fixture.files) }), { code: 'ERR_IDENTITY' })
  })

  it('keeps agent state, and recognises messages that were already sent or handled', async () => {
    const counter = await node.agent('counter')
    counter.receive(addToTotal, { delivery: 'exactly-once' })
    assert.equal(await counter.state.get('total'), 155)
    assert.equal((await shop.send('counter', 3, { ...EXACTLY_ONCE, id: 'sale-3' })).status, 'duplicate')
    await using sender = await createNode({
      dataDir: await upgrade.unpack(fixture.senderFiles),
      bootstrap: node.multiaddrs
    })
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
    // The group's delivery log has the generated ids. 0.1.0 wrote them without the agent's name.
    const [, id] = /\/shop(?:#ledger)? ([\da-f-]{36})/.exec(Object.values(fixture.files).map(atob).join())!
    await (await shop.send('ledger', 1_000, { ...EXACTLY_ONCE, id })).settled
    await (await shop.send('ledger', 100, EXACTLY_ONCE)).settled
    assert.equal(await ledger.state.get('total'), 155)
  })

  it('keeps a durable gossip map', async () => {
    const settings = node.gossip.map('settings', { durable: true })
    await until('the map to load', () => settings.size > 0)
    assert.equal(settings.get('limit'), 2n ** 70n)
  })

  if (version === '0.1.0a') return

  it('delivers messages that were attempted, or that refer to their schedule record', async () => {
    assert.deepEqual(await deliveredTo('busy', 'attempted'), ['attempted'])
    assert.deepEqual(await deliveredTo('late', 'due'), ['due'])
  })

  if (!isSince(version, '0.2.0')) return

  it('reads a burst of publications, and verifies a signed one', async () => {
    const read: Message[] = []
    for await (const message of shop.subscribe('burst', { from: 'start' })) if (read.push(message) > BURST.length) break
    assert.deepEqual(
      read.map(({ data }) => data),
      [...BURST, 'signed']
    )
    assert.equal(read.at(-1)!.security?.signed, true)
  })

  it('keeps a message that is not due yet', async () => {
    assert.equal(await shop.cancel('reminder'), true)
  })

  if (!isSince(version, '0.3.0')) return

  it('repeats only the publication that a handler has not finished', async () => {
    const handled: unknown[] = []
    await shop.subscribe('invoices', ({ data }) => void handled.push(data), HANDLED).ready
    await shop.publish('invoices', 'new', { durable: true })
    await until('the invoices', () => handled.includes(2) && handled.includes('new'))
    assert.deepEqual(handled.sort(), [2, 'new'])
  })
}
