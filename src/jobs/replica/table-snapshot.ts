/** The snapshot format of the job table. */

import { ByteReader, ByteWriter } from '../../../protocols/envelope/bytes/bytes.ts'
import { writeVarint } from '../../../protocols/envelope/bytes/varint.ts'
import { isChecksums } from '../../../protocols/paged-groups/checksums.ts'
import {
  COMMAND_VERSION,
  MAX_FLOWS,
  MAX_SCHEDULES,
  MAX_TEXT_BYTES
} from '../../../protocols/replicated-jobs/constants.ts'
import { readSchedule, writeSchedule } from '../../../protocols/replicated-jobs/schedule-codec.ts'
import { RESERVE } from '../../base/core/flow/fair-share.ts'
import { readOrFail, type TableSnapshot } from '../../consensus/paged/paged-state.ts'
import { Inbox } from '../core/inbox.ts'
import { type Flow, JobTable } from '../core/job-table.ts'
import { Progress } from '../core/progress.ts'
import { NONE, RowList, Status } from '../core/rows.ts'
import { Steps } from '../core/steps.ts'
import { readLimits, writeLimits } from './limits-snapshot.ts'
import { PrefixIndex } from './prefix-index.ts'

/**
 * The room reserved for a row, which usually takes about 25 bytes. Memory that is never written takes no space, and
 * a buffer that is large enough for a mapping of its own does not fragment the allocator's heap.
 */
const ROW_BYTES = 64
const MIN_ROW_BYTES = 20
const MAX_ROW_BYTES = 128
const CHUNK_BYTES = 16_384
const HASH_BYTES = 12
const HAS_KEY = 16

/**
 * Layout, in varints: version, sequence number, fragments, workers, flows, the rows in order of submission, the order
 * of each list, progress and schedules. Neighbouring rows are alike, so most columns are stored as differences. A row's
 * owner is its position among the owners so far, followed by its name if it is new. A snapshot of version 1 ends
 * there. The steps, the parent of each child, and the pauses follow, and end one of version 2. Then come the inboxes, and
 * one number for each job that is parked, is being undone, or has steps to undo. `writeLimits` writes the rest.
 */
export function encodeTable({ table, fragments }: TableSnapshot<JobTable>): Uint8Array {
  if (!table.isCurrent)
    throw new RangeError(`A job table of version ${table.version} must be upgraded before its snapshot.`)
  const { rows } = table
  const out = new ByteWriter(ROW_BYTES * rows.size + 1_024).number(COMMAND_VERSION).number(table.sequence)
  out.number(fragments.length)
  for (const fragment of fragments) out.bytes(fragment)
  out.number(table.workers.size)
  for (const [agent, peers] of table.workers) {
    out.text(agent).number(peers.size)
    for (const peer of peers) out.text(peer)
  }
  const flows = [...table.flows.values()]
  out.number(flows.length)
  for (const { name, agent, reach } of flows) out.text(name).text(agent).number(reach)
  const positions = writeRows(out, table, flows)
  const keyLists = [...table.keys.values()].filter((list) => list !== undefined && list.size > 0) as RowList[]
  out.number(keyLists.length)
  const writeJoined = (lists: readonly RowList[]): void => {
    let last = 0
    out.number(lists.reduce((sum, { size }) => sum + size, 0))
    for (const list of lists) {
      for (let row = list.head; row !== NONE; last = positions[row]!, row = rows.next[row]!)
        out.number(zigzag(positions[row]! - last))
    }
  }
  for (const { queue } of flows) writeJoined([queue])
  for (const lists of table.finished.lists()) writeJoined(lists)
  for (const list of keyLists) writeJoined([list])
  out.number(table.progress.size)
  for (const [row, { dropped, attempt, next, parts }] of table.progress) {
    out.number(positions[row]!).number(dropped).number(attempt).number(next)
    out.number(parts.length / 3)
    for (let at = 0, page = 0; at < parts.length; page = parts[at]!, at += 3)
      out
        .number(parts[at]! - page)
        .number(parts[at + 1]!)
        .number(parts[at + 2]!)
  }
  out.number(table.schedules.size)
  for (const schedule of table.schedules.values()) writeSchedule(out, schedule)
  out.number(table.steps.size)
  for (const [row, { generation, writer, bytes, pages, items }] of table.steps) {
    out.number(positions[row]!).number(generation).number(writer).number(bytes).number(pages.length)
    for (const [i, page] of pages.entries()) out.number(page - (pages[i - 1] ?? 0)).number(items[i]!)
  }
  out.number(table.family.parents.size)
  for (const [child, parent] of table.family.parents) out.number(positions[child]!).number(positions[parent]!)
  out.number(table.pauses.size)
  for (const { agent, type, owner, since } of table.pauses.values())
    out.text(agent).text(type).text(owner).number(since)
  writeWaits(out, table, positions)
  writeLimits(out, table, positions)
  return out.view()
}

function writeWaits(out: ByteWriter, { inboxes, parked, undoing, steps }: JobTable, positions: Int32Array): void {
  out.number(inboxes.size)
  for (const [row, { ids, unread }] of inboxes) {
    out.number(positions[row]!).number(ids.size)
    for (const [id, nonce] of ids) out.number(id).number(nonce)
    out.number(unread.size)
    for (const [number, [page, item, bytes]] of unread) out.number(number).number(page).number(item).number(bytes)
  }
  const undoable = new Map<number, number>()
  for (const [row, own] of steps) if (own.undoable > 0) undoable.set(row, own.undoable)
  for (const numbers of [parked, undoing, undoable]) {
    out.number(numbers.size)
    for (const [row, number] of numbers) out.number(positions[row]!).number(number)
  }
}

/** Returns each row's position in the snapshot. It fills a chunk directly, because the event loop waits meanwhile. */
function writeRows(out: ByteWriter, table: JobTable, flows: readonly Flow[]): Int32Array {
  const { rows } = table
  const { sequence, status, flow, owner, page, item, updatePage, updateItem, bytes, dueAt, endsAt, key, hash } = rows
  const ownerPositions: number[] = []
  const flowPositions: number[] = []
  for (const [position, { index }] of flows.entries()) flowPositions[index] = position
  const positions = new Int32Array(rows.end)
  const chunk = new Uint8Array(CHUNK_BYTES + MAX_ROW_BYTES)
  const view = new DataView(chunk.buffer)
  let at = writeVarint(chunk, 0, rows.size)
  let owners = 0
  for (let row = rows.oldest, last = NONE, i = 0; row !== NONE; last = row, row = rows.newer[row]!, i++) {
    const isNewOwner = ownerPositions[owner[row]!] === undefined
    positions[row] = i
    chunk[at++] = status[row]! | (key[row] === 0 ? 0 : HAS_KEY)
    at = writeVarint(chunk, at, flowPositions[flow[row]!]!)
    at = writeVarint(chunk, at, last === NONE ? sequence[row]! : sequence[row]! - sequence[last]!)
    at = writeVarint(chunk, at, last === NONE ? page[row]! : page[row]! - page[last]!)
    at = writeVarint(chunk, at, item[row]!)
    at = writeVarint(chunk, at, updatePage[row] === 0 ? 0 : updatePage[row]! - page[row]! + 1)
    at = writeVarint(chunk, at, updateItem[row]!)
    at = writeVarint(chunk, at, bytes[row]!)
    at = writeVarint(chunk, at, zigzag(last === NONE ? endsAt[row]! : endsAt[row]! - endsAt[last]!))
    if (status[row]! <= Status.retrying) at = writeVarint(chunk, at, dueAt[row]!)
    if (key[row] !== 0) at = writeVarint(chunk, at, key[row]!)
    for (let part = 0; part < 3; part++, at += 4) view.setInt32(at, hash[3 * row + part]!, true)
    at = writeVarint(chunk, at, (ownerPositions[owner[row]!] ??= owners++))
    if (at < CHUNK_BYTES && !isNewOwner) continue
    out.raw(chunk.subarray(0, at))
    at = 0
    if (isNewOwner) out.text(table.ownerOf(row))
  }
  out.raw(chunk.subarray(0, at))
  return positions
}

/** Throws `ERR_CORRUPT`. */
export function decodeTable(bytes: Uint8Array): TableSnapshot<JobTable> {
  return readOrFail(() => readTable(new ByteReader(bytes)), 'The snapshot of the replicated jobs')
}

function readTable(input: ByteReader): TableSnapshot<JobTable> {
  const table = new JobTable()
  const { rows } = table
  const times = <T>(most: number, read: () => T): T[] => Array.from({ length: input.number(most) }, read)
  const text = (): string => input.text(2 * MAX_TEXT_BYTES)
  table.version = input.number(COMMAND_VERSION, 1)
  table.sequence = input.number()
  const fragments = times(input.left, () => new Uint8Array(input.bytes(input.left)))

  times(input.left, () => {
    const agent = text()
    times(input.left, () => table.setWorker(agent, text(), true))
  })
  const flows = times(MAX_FLOWS * (1 + RESERVE), () =>
    Object.assign(table.addFlow(text(), text()), { reach: input.number() })
  )
  readRows(input, table, flows.length)
  const readList = (list: RowList): RowList => {
    for (let count = input.number(rows.size), row = 0; count > 0; count--) {
      row += unzigzag(input.number())
      if (row < 0 || row >= rows.size) throw new RangeError('a list has an unknown row')
      list.push(rows, row)
    }
    return list
  }
  const keyLists = input.number(rows.size)
  for (const { queue } of flows) readList(queue)
  const finished = [readList(new RowList()), readList(new RowList())]
  for (let i = 0; i < keyLists; i++) {
    const list = readList(new RowList())
    table.keys.set(rows.key[list.head]!, list)
  }
  times(rows.size, () => readProgress(input, table))
  times(MAX_SCHEDULES, () => table.schedules.put(readSchedule(input)))
  if (table.version > 1) {
    times(rows.size, () => readSteps(input, table))
    times(rows.size, () => {
      const child = input.number(rows.size - 1, 1)
      table.family.link(child, input.number(child - 1))
    })
    times(input.left, () => table.pauses.put({ agent: text(), type: text(), owner: text(), since: input.number() }))
  }
  if (table.version > 2) {
    const row = (): number => input.number(rows.size - 1)
    times(rows.size, () => table.inboxes.set(row(), readInbox(input, table)))
    times(rows.size, () => table.parked.set(row(), input.number()))
    times(rows.size, () => table.undoing.set(row(), input.number(Status.cancelled, Status.failed)))
    times(rows.size, () => Object.assign(table.steps.get(row())!, { undoable: input.number() }))
    readLimits(input, table)
  }
  for (let row = 0; row < rows.size; row++) table.register(row)
  for (const { head, size } of finished) {
    for (let row = head, left = size; left > 0; left--) {
      const next = rows.next[row]!
      table.finished.add(row)
      row = next
    }
  }
  input.end()
  return { table, fragments }
}

/** The pages can replace an index that is absent or has another format, so that is no reason to stop the replica. */
export function prefixesIn([first, second]: readonly Uint8Array[], sequence: number): PrefixIndex | undefined {
  if (!isChecksums(first) || second === undefined) return undefined
  try {
    const index = PrefixIndex.decode(second)
    return index.sequence === sequence ? index : undefined
  } catch {
    return undefined
  }
}

function readRows(input: ByteReader, table: JobTable, flows: number): void {
  const { rows } = table
  const size = input.number(input.left / MIN_ROW_BYTES)
  const owners: string[] = []
  // Without spare rows, the next submission would copy the whole table.
  rows.reserve(2 ** Math.ceil(Math.log2(size + 1)))
  table.ids.reserve(size)
  const { sequence, status, flow, page, item, updatePage, updateItem, bytes, dueAt, endsAt, key, hash } = rows
  for (let i = 0; i < size; i++) {
    const row = rows.allocate()
    const flags = input.number()
    status[row] = flags % HAS_KEY
    if (status[row] === Status.free || status[row]! > Status.cancelled) throw new RangeError('a row has no status')
    flow[row] = input.number(flows - 1)
    sequence[row] = (row === 0 ? 0 : sequence[row - 1]!) + input.number()
    page[row] = (row === 0 ? 0 : page[row - 1]!) + input.number()
    item[row] = input.number()
    const distance = input.number()
    if (distance > 0) updatePage[row] = page[row]! + distance - 1
    const position = input.number()
    // Writing a zero would make the unused part of the column take memory.
    if (position > 0) updateItem[row] = position
    bytes[row] = input.number()
    endsAt[row] = (row === 0 ? 0 : endsAt[row - 1]!) + unzigzag(input.number())
    if (status[row]! <= Status.retrying) dueAt[row] = input.number()
    if (flags >= HAS_KEY) key[row] = input.number()
    const bytesOfHash = input.raw(HASH_BYTES)
    for (let at = 0; at < HASH_BYTES; at++) hash[3 * row + (at >> 2)]! |= bytesOfHash[at]! << (8 * (at & 3))
    rows.owner[row] = table.owners.retain((owners[input.number(owners.length)] ??= input.text(MAX_TEXT_BYTES)))
  }
  for (let row = 0; row < size; row++) {
    if (status[row]! <= Status.retrying) table.due.add(row)
    if (key[row] !== 0 && (table.isQueued(row) || status[row] === Status.retrying)) table.keys.set(key[row]!, undefined)
  }
}

function readProgress(input: ByteReader, table: JobTable): void {
  const row = input.number(table.rows.size - 1)
  const progress = Object.assign(new Progress(), {
    dropped: input.number(),
    attempt: input.number(),
    next: input.number()
  })
  for (let count = input.number(input.left), page = 0; count > 0; count--) {
    page += input.number()
    progress.push(page, input.number(), input.number())
    table.retain(page)
  }
  table.progress.set(row, progress)
}

function readSteps(input: ByteReader, table: JobTable): void {
  const row = input.number(table.rows.size - 1)
  const steps = Object.assign(new Steps(input.number()), { writer: input.number(), bytes: input.number() })
  for (let count = input.number(input.left), page = 0; count > 0; count--) {
    steps.pages.push((page += input.number()))
    steps.items.push(input.number())
    table.retain(page)
  }
  table.steps.set(row, steps)
}

function readInbox(input: ByteReader, table: JobTable): Inbox {
  const inbox = new Inbox()
  for (let count = input.number(input.left); count > 0; count--) inbox.ids.set(input.number(), input.number())
  for (let count = input.number(inbox.count); count > 0; count--) {
    const [number, page] = [input.number(inbox.count, 1), input.number()]
    inbox.put(number, [page, input.number(), input.number()])
    table.retain(page)
  }
  return inbox
}

function zigzag(value: number): number {
  return value < 0 ? -2 * value - 1 : 2 * value
}

function unzigzag(value: number): number {
  return value % 2 === 0 ? value / 2 : -(value + 1) / 2
}
