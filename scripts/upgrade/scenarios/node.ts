/** A node with every kind of record that needs no control plane. */

import assert from 'node:assert/strict'
import type { Agent, Node, Receiver } from '../../../src/index.ts'
import { temporaryFolder } from '../../../test/kit/folder.ts'
import { numbers } from '../../../test/kit/numbers.ts'
import { until } from '../../../test/kit/until.ts'
import { type Files, type Fixture, readFiles } from '../fixtures.ts'
import { hang, type Recording } from '../recording.ts'

export interface NodeFixture extends Fixture {
  peer: string
  agentKey: string
  revokedKey: string
  /** The folder of another node, copied while it held a message that the first node has handled since. */
  senderFiles: Files
  /** A backup of the folder, in base64. 0.1.0a had no backups. */
  backup?: string
}

export const SECURITY = { passphrase: 'upgrade fixture passphrase' }
export const EXACTLY_ONCE = { delivery: 'exactly-once', durable: true } as const
export const SPILL = { overflow: 'spill-to-disk', maxQueue: { messages: 4 } } as const
export const NUMBERS = [1, 2, 3, 4, 5, 6, 7, 8, 9, 10]

export const BURST = numbers(600)

export const addToTotal: Receiver = async ({ data }, ctx) =>
  ctx.commit([{ type: 'put', key: 'total', value: ((await ctx.state.get('total')) ?? 0) + data }])

export const HANDLED = { name: 'invoices', durable: true, delivery: 'at-least-once' } as const

/** Store prefixes and folders that the recording must contain. Extend them when a release adds a kind of record. */
const PREFIXES = [
  ...['cursors', 'gossip', 'ids', 'inbox', 'keys/own', 'keys/revoked', 'letters', 'meta', 'numbers', 'ordered'],
  ...['outbox', 'raft', 'scheduled', 'state', 't']
]
const FOLDERS = ['groups', 'publications', 'spill']

export async function record(recording: Recording): Promise<Omit<NodeFixture, keyof Fixture>> {
  await using senderFolder = await temporaryFolder()
  const node = await recording.start({ security: SECURITY })
  const shop = await node.agent('shop')

  const sender = await recording.start({ name: 'sender', dataDir: senderFolder.path, bootstrap: node.multiaddrs })
  const senderFiles = await writeInbox(node, sender, senderFolder.path)
  await writeMessages(node, shop)
  await writeTopicsAndConsensus(node, shop)
  await writeSpills(node, shop)
  await writeScheduledAndAttempted(node, shop)
  await writeBurst(shop)
  if (recording.isSince('0.3.0')) await writeHandlerPosition(shop)
  const settings = node.gossip.map('settings', { durable: true })
  settings.set('limit', 2n ** 70n)
  await settings.flush()
  const agentKey = node.keys.rotate('shop').id
  const revokedKey = node.keys.rotate('counter').id
  await node.keys.revoke(revokedKey)
  await recording.flush()

  const files = readFiles(recording.folder)
  const content = Object.values(files).map(atob).join()
  for (const prefix of PREFIXES) assert.ok(content.includes(`${prefix}/`), `no record under ${prefix}/`)
  const formats = Object.entries(files).flatMap(([name, file]) =>
    /publications.*log$/.test(name) ? atob(file).charCodeAt(8) : []
  )
  assert.ok(formats.includes(2), 'no publication log with shared heads')
  for (const name of FOLDERS) assert.ok(Object.keys(files).join().includes(`${name}/`), `no file in ${name}/`)
  return { peer: String(node.peerId), agentKey, revokedKey, senderFiles, backup: await recording.backUp(node) }
}

async function writeInbox(node: Node, sender: Node, senderFolder: string): Promise<Files> {
  let files: Files = {}
  const counter = await node.agent('counter')
  const copyThenAdd: Receiver = (message, ctx) => {
    if (message.data === 100) files = readFiles(senderFolder)
    return addToTotal(message, ctx)
  }
  counter.receive(copyThenAdd, { delivery: 'exactly-once' })
  await sender.ready()
  const till = await sender.agent('till')
  await (await till.send('counter', 100, { ...EXACTLY_ONCE, key: 'till' })).settled
  await sender.stop()
  return files
}

async function writeMessages(node: Node, shop: Agent): Promise<void> {
  for (const n of NUMBERS) {
    await (await shop.send('counter', n, { ...EXACTLY_ONCE, id: `sale-${n}` })).settled
    await shop.send('absent', n, { ...EXACTLY_ONCE, key: 'ordered' })
  }
  await shop.send('vault', 'secret', { durable: true, sign: true, encrypt: true })
  await node.agent('failing', { receive: (_, ctx) => ctx.nak() })
  const receipt = await shop.send('failing', 'rejected', { durable: true, guarantee: { maxRetries: 0 } })
  await assert.rejects(receipt.settled)
}

async function writeScheduledAndAttempted(node: Node, shop: Agent): Promise<void> {
  // A scheduled message that is due leaves a reference in the outbox. One that is being handled has an attempt record.
  await shop.send('late', 'due', { durable: true, delay: 1 })
  await node.agent('busy', { receive: hang })
  await shop.send('busy', 'attempted', { durable: true })
  await shop.send('reminders', 'tomorrow', { id: 'reminder', durable: true, delay: 86_400_000 })
}

/** The records of so large a write share their heads. The last one is signed. */
async function writeBurst(shop: Agent): Promise<void> {
  await Promise.all(BURST.map((n) => shop.publish('burst', n)))
  await shop.publish('burst', 'signed', { durable: true, sign: true })
}

/** The position lists the publications that have finished behind an unfinished one. */
async function writeHandlerPosition(shop: Agent): Promise<void> {
  let calls = 0
  const subscription = shop.subscribe(
    'invoices',
    ({ data }, ctx) => {
      calls++
      if (data === 2) ctx.postpone(3_600_000)
    },
    HANDLED
  )
  await subscription.ready
  for (const n of NUMBERS) await shop.publish('invoices', n, { durable: true })
  await until('the handler has had every invoice', () => calls === NUMBERS.length)
}

async function writeTopicsAndConsensus(node: Node, shop: Agent): Promise<void> {
  const group = await node.consensus('config', { voters: [node.peerId] })
  await node.agent('ledger', { receive: addToTotal, placed: { group } })
  await node.placement.place('ledger', node.peerId, { group })
  const subscriptions = ['orders', 'sequenced'].map((name) => shop.subscribe(name, { name, durable: true }))
  await Promise.all(subscriptions.map(({ ready }) => ready))
  for (const n of NUMBERS) {
    await shop.publish('orders', n, { durable: true })
    await shop.send('ledger', n, { delivery: 'exactly-once' })
    await group.propose(`key-${n}`, n)
    if (n === 5) await group.snapshot()
  }
  for (const n of NUMBERS) await shop.publish('sequenced', n, { ordering: 'total', group })
  for (const subscription of subscriptions) {
    // Reading the fourth message acknowledges the third.
    const reader = subscription[Symbol.asyncIterator]()
    for (let i = 0; i < 4; i++) await reader.next()
  }
}

async function writeSpills(node: Node, shop: Agent): Promise<void> {
  const stuck = await node.agent('stuck', SPILL)
  stuck.receive(hang, { concurrency: 1 })
  await shop.subscribe('unread', SPILL).ready
  for (const n of NUMBERS) {
    await shop.send('stuck', n, { delivery: 'at-most-once' })
    await shop.publish('unread', n)
  }
}
