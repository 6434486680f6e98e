import { unpack } from '../../protocols/envelope/messagepack.ts'
import type { MapChange } from '../../protocols/gossip/messages.ts'
import { elementOf } from './observed-remove-set.ts'
import type { MapKind } from './types.ts'

const SET: MapKind = 'observed-remove-set'

/**
 * Validates incoming map changes. Throws `ERR_MALFORMED` for an undecodable value or set element, which would otherwise
 * spread to every replica and make reads throw.
 */
export function checkReadable(map: string, changes: readonly MapChange[]): void {
  const isSet = map.startsWith(`${SET}/`)
  for (const { key, cell } of changes) {
    if (cell === undefined) continue
    if (isSet) elementOf(key)
    else unpack(cell.value)
  }
}
