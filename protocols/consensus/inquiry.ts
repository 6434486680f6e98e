/** The protocol by which a node asks a peer outside its membership view for that peer's announcement. */

import { codecOf } from '../envelope/control/field-codecs.ts'
import { ANNOUNCEMENT } from './announcement.ts'

export const INQUIRY = '/phoenix/control-plane/1.0.0'

/** `ask` has no body. The body of `answer` is the announcement in MessagePack. */
export const InquiryKind = { ask: 16, answer: 17 } as const

export const decodeAnnouncement = codecOf('control plane announcement', ANNOUNCEMENT, { maxBytes: 65_536 }).decode
