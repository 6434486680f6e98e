/** Changes to the local member: setting or deleting an entry, and leaving the mesh. */

import { MeshError } from '../../../protocols/errors.ts'
import { MAX_KEY_BYTES, MAX_VALUE_BYTES } from '../../../protocols/overlay/constants.ts'
import { toDeltas } from './chunks.ts'
import { utf8Length } from './view/encoded-size.ts'
import { sizeOf } from './view/log.ts'
import type { MembershipView } from './view/view.ts'

/**
 * Capacity that keys containing a slash (`agent/…`) may not use. It is reserved for per-node entries such as `load`,
 * which are set from timers and events, where no caller could receive an error.
 */
const RESERVED = { entries: 16, bytes: 16_384 }

/**
 * Sets a local entry, or deletes it if `value` is undefined. Throws `ERR_LIMIT` if the key, the value or the total of
 * all entries is too large.
 */
export function announce(view: MembershipView, key: string, value: unknown): void {
  const { own, options, now } = view
  const entry = { key, value, version: own.version + 1 }
  if (utf8Length(key) > MAX_KEY_BYTES)
    throw new MeshError('ERR_LIMIT', `The membership entry key exceeds ${MAX_KEY_BYTES} bytes. Use a shorter name.`)
  const size = sizeOf(entry)
  if (size > MAX_VALUE_BYTES)
    throw new MeshError('ERR_LIMIT', `Membership entry "${key}" has ${size} bytes; the limit is ${MAX_VALUE_BYTES}.`, {
      details: { key }
    })
  const reserved = key.includes('/') ? RESERVED : { entries: 0, bytes: 0 }
  const [entries, bytes] = [options.maxEntries - reserved.entries, options.maxEntryBytes - reserved.bytes]
  if (value !== undefined && !own.log.fits(entry, entries, bytes)) {
    throw new MeshError(
      'ERR_LIMIT',
      `Cannot announce "${key}": this node has reached its limit of membership entries. Remove some agents or subscriptions.`,
      { details: { key } }
    )
  }
  own.log.put(entry, now)
  own.version = entry.version
  view.flush()
}

/** Marks this node as left and notifies every contact. */
export function leave(view: MembershipView): void {
  if (view.leaving || !view.ready) return
  view.leaving = true
  view.own.state = 'left'
  const to = [...view.contacts.keys()]
  for (const contact of view.contacts.values()) contact.confirmed = false
  const part = { member: view.own, record: false, after: undefined, accuser: undefined }
  if (to.length > 0) for (const message of toDeltas([part], true)) view.sink.push({ kind: 'send', to, message })
  view.sink.push({ kind: 'progress' })
}
