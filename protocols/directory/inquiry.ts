/** The protocol by which a lookup finds names that have yet to reach the DHT, and a crowded node finds a whole view. */

import { frameCodecOf } from '../envelope/control/field-codecs.ts'
import * as f from '../envelope/control/fields.ts'
import { MAX_ADDRESS_BYTES, MAX_ADDRESSES, MAX_PEER_BYTES } from '../overlay/constants.ts'
import { MAX_AGENT_NAME_BYTES } from './constants.ts'

export const BACKLOGS = '/phoenix/directory-backlogs/1.0.0'
export const Kind = { inquiry: 0x10, answer: 0x11 } as const
/** An answer with this many hosts may omit others. */
export const MAX_HOSTS = 32
export const MAX_REFERRALS = 3

const HOST = f.tuple(f.name(MAX_PEER_BYTES), f.list(f.text(MAX_ADDRESS_BYTES), MAX_ADDRESSES))

const FRAMES = {
  /** Without a name, it asks for `hosts`. */
  inquiry: f.struct({ id: f.count, name: f.orNil(f.text(MAX_AGENT_NAME_BYTES)) }),
  answer: f.struct({
    id: f.count,
    provides: f.flag,
    hasBacklog: f.flag,
    hosts: f.orNil(f.list(HOST, MAX_HOSTS)),
    /** The nodes with a whole view among the sender and its peers. The sender comes first if it is one. */
    referrals: f.list(HOST, MAX_REFERRALS)
  })
}

export type BacklogMessage = f.Tagged<'kind', typeof FRAMES>
export const { encode: encodeBacklog, decode: decodeBacklog } = frameCodecOf('directory', Kind, FRAMES)
