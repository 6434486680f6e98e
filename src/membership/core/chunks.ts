/** Splits membership updates into deltas that each fit in a frame. */

import { CHUNK_BYTES, MAX_DELTA_ENTRIES, MAX_DELTA_ITEMS } from '../../../protocols/overlay/constants.ts'
import type { Delta, DeltaEntry, DeltaItem } from '../../../protocols/overlay/messages.ts'
import { sizeOf } from './view/log.ts'
import type { MemberEntry } from './view/member-entry.ts'

/** Selects what a delta carries about one member. */
export interface Part {
  member: MemberEntry
  record: boolean
  /** Include the changes after this version. Undefined includes none. */
  after: number | undefined
  accuser: string | undefined
}

const ITEM_BYTES = 300

/** A member's chunks cover consecutive version ranges, so the receiver can apply each one on arrival. */
export function toDeltas(parts: Iterable<Part>, answer: boolean): Delta[] {
  const deltas: Delta[] = []
  let items: DeltaItem[] = []
  let freeBytes = CHUNK_BYTES
  const close = () => {
    deltas.push({ kind: 'delta', last: false, items })
    items = []
    freeBytes = CHUNK_BYTES
  }
  for (const part of parts) {
    let item = begin(part, part.after ?? 0)
    let size = ITEM_BYTES + (item.record?.blob.byteLength ?? 0)
    if (freeBytes < size || items.length >= MAX_DELTA_ITEMS) close()
    items.push(item)
    freeBytes -= size
    for (const entry of part.after === undefined ? [] : part.member.log.since(item.full ? 0 : part.after)) {
      size = sizeOf(entry)
      if (freeBytes < size || item.entries.length >= MAX_DELTA_ENTRIES) {
        item.done = false
        item.to = item.entries.at(-1)?.version ?? item.from
        const { to } = item
        close()
        item = { ...begin({ ...part, record: false }, to), full: item.full }
        items.push(item)
        freeBytes -= ITEM_BYTES
      }
      item.entries.push(toWire(entry))
      freeBytes -= size
    }
  }
  if (items.length > 0 || (answer && deltas.length === 0)) close()
  const last = deltas.at(-1)
  if (answer && last !== undefined) last.last = true
  return deltas
}

function begin({ member, record, after, accuser }: Part, from: number): DeltaItem {
  // A receiver at version 0 has no stale keys to remove, so it does not need the `full` flag.
  const full = from > 0 && from < member.log.floor
  return {
    peer: member.peer,
    incarnation: member.incarnation,
    refutation: member.refutation,
    state: member.state,
    accuser: member.state === 'suspect' ? accuser : undefined,
    record: record && member.isConfirmed && member.signed.blob.byteLength > 0 ? member.signed : undefined,
    from: full ? 0 : from,
    to: after === undefined ? from : member.version,
    done: after !== undefined,
    full,
    floor: member.log.floor,
    entries: []
  }
}

function toWire({ key, version, value }: DeltaEntry): DeltaEntry {
  return { key, version, value }
}
