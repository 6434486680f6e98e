// Has a release write a data folder with every kind of record. test/upgrade/data.spec.ts reads it back.
import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Agent, Node, Receiver } from '../../src/index.ts'
import { temporaryFolder } from '../../test/kit/folder.ts'
import { type Files, importFrom, readFiles } from './fixtures.ts'

export interface DataFixture {
  /** Wall-clock ms. Keys, message ids and publications expire, so tests set the clock back to this time. */
  recordedAt: number
  peer: string
  agentKey: string
  revokedKey: string
  files: Files
  /** The folder of another node, copied while it held a message that the first node has handled since. */
  senderFiles: Files
  /** A backup of the folder, in base64. The first release had no backups. */
  backup?: string
}

export const SECURITY = { passphrase: 'upgrade fixture passphrase' }
export const EXACTLY_ONCE = { delivery: 'exactly-once', durable: true } as const
export const SPILL = { overflow: 'spill-to-disk', maxQueue: { messages: 4 } } as const
export const NUMBERS = [1, 2, 3, 4, 5, 6, 7, 8, 9, 10]

export const addToTotal: Receiver = async ({ data }, ctx) =>
  ctx.commit([{ type: 'put', key: 'total', value: ((await ctx.state.get('total')) ?? 0) + data }])

/** Store prefixes and folders that the recording must contain. Extend them when a release adds a kind of record. */
const PREFIXES = 'cursors gossip ids inbox keys/own keys/revoked letters meta numbers ordered outbox raft state'.split(
  ' '
)
const NEWER_PREFIXES = ['scheduled', 't']
const FOLDERS = ['groups', 'publications', 'spill']
/** Cursors and spill files are written in the background. */
const FLUSH_MS = 3_000

export async function recordData(root: string): Promise<DataFixture> {
  const { createNode } = await importFrom(root)
  await using folder = await temporaryFolder()
  await using senderFolder = await temporaryFolder()
  const node = await createNode({ dataDir: folder.path, security: SECURITY })
  const shop = await node.agent('shop')

  const sender = await createNode({ dataDir: senderFolder.path, bootstrap: node.multiaddrs })
  const senderFiles = await writeInbox(node, sender, senderFolder.path)
  await writeMessages(node, shop)
  await writeTopicsAndConsensus(node, shop)
  await writeSpills(node, shop)
  const isFirstRelease = node.backup === undefined
  if (!isFirstRelease) await writeNewerRecords(node, shop)
  const settings = node.gossip.map('settings', { durable: true })
  settings.set('limit', 2n ** 70n)
  await settings.flush()
  const agentKey = node.keys.rotate('shop').id
  const revokedKey = node.keys.rotate('counter').id
  await node.keys.revoke(revokedKey)
  await sleep(FLUSH_MS)

  // The copy is taken while the node runs, so it is what a crash would leave behind.
  const files = readFiles(folder.path)
  const backup = isFirstRelease ? {} : { backup: await backupOf(node) }
  await node.stop({ drain: false })
  const content = Object.values(files).map(atob).join()
  const prefixes = isFirstRelease ? PREFIXES : [...PREFIXES, ...NEWER_PREFIXES]
  for (const prefix of prefixes) assert.ok(content.includes(`${prefix}/`), `no record under ${prefix}/`)
  for (const name of FOLDERS) assert.ok(Object.keys(files).join().includes(`${name}/`), `no file in ${name}/`)
  return { recordedAt: Date.now(), peer: String(node.peerId), agentKey, revokedKey, files, senderFiles, ...backup }
}

async function backupOf(node: Node): Promise<string> {
  await using folder = await temporaryFolder()
  const { path } = await node.backup(join(folder.path, 'node.tar.gz'))
  return await readFile(path, 'base64')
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

/** The kinds of record that the first release lacked. */
async function writeNewerRecords(node: Node, shop: Agent): Promise<void> {
  // A scheduled message that is due leaves a reference in the outbox. One that is being handled has an attempt record.
  await shop.send('late', 'due', { durable: true, delay: 1 })
  await node.agent('busy', { receive: () => new Promise(() => {}) })
  await shop.send('busy', 'attempted', { durable: true })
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
  stuck.receive(() => new Promise(() => {}), { concurrency: 1 })
  await shop.subscribe('unread', SPILL).ready
  for (const n of NUMBERS) {
    await shop.send('stuck', n, { delivery: 'at-most-once' })
    await shop.publish('unread', n)
  }
}
