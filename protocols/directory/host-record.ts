/** Signs and validates host records, and selects the newest one. */

import { concat } from '../envelope/bytes/bytes.ts'
import { MeshError } from '../errors.ts'
import type { OverlayRecord } from '../overlay/messages.ts'
import { decodeSignedRecord, type Sign, signRecord, type Verify, verifySignedRecord } from '../overlay/record.ts'
import { HOST_SIGNATURE_DOMAIN } from './constants.ts'
import { hostKey } from './keys.ts'

/** A host record has the format of a member record. Its own domain keeps a peer from passing it off as one. */
const DOMAIN = new TextEncoder().encode(HOST_SIGNATURE_DOMAIN)

/** Returns the DHT value. */
export async function signHostRecord(record: OverlayRecord, sign: Sign): Promise<Uint8Array> {
  return (await signRecord(record, (input) => sign(concat(DOMAIN, input)))).blob
}

/**
 * Validates the DHT value under `/phoenix-host/<peer>`. It must be that peer's record, and signed by it. Clocks may
 * differ, so `expires` only orders a host's records. Throws `ERR_MALFORMED` or `ERR_UNTRUSTED`.
 */
export async function readHostRecord(key: string, blob: Uint8Array, verify: Verify): Promise<OverlayRecord> {
  const { record } = decodeSignedRecord(blob)
  if (key !== hostKey(record.peer))
    throw new MeshError('ERR_UNTRUSTED', `Record under ${key} refused: it is the record of ${record.peer}`, {
      details: { key }
    })
  await verifySignedRecord(blob, (peer, input, signature) => verify(peer, concat(DOMAIN, input), signature))
  return record
}

/** Returns the index of the newest record, by incarnation and then expiry. Skips unreadable records. */
export function newestHostRecord(blobs: readonly Uint8Array[]): number {
  let best = 0
  let newest: OverlayRecord | undefined
  blobs.forEach((blob, index) => {
    const record = tryRead(blob)
    if (record === undefined || (newest !== undefined && !isNewer(record, newest))) return
    best = index
    newest = record
  })
  return best
}

function isNewer(a: OverlayRecord, b: OverlayRecord): boolean {
  return a.incarnation === b.incarnation ? a.expires > b.expires : a.incarnation > b.incarnation
}

function tryRead(blob: Uint8Array): OverlayRecord | undefined {
  try {
    return decodeSignedRecord(blob).record
  } catch {
    return undefined
  }
}
