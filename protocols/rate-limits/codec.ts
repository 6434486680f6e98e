/** Encodes and decodes the frames and membership entries of shared rate limits. */

import { frameCodecOf } from '../envelope/control/field-codecs.ts'
import { lenient } from '../envelope/control/fields.ts'
import { Kind, MAX_FRAME_BYTES } from './constants.ts'
import { ENTRY, FRAMES } from './messages.ts'

const frames = frameCodecOf('rate-limits', Kind, FRAMES, { maxBytes: MAX_FRAME_BYTES })

export const { encode: encodeRateMessage, decode: decodeRateMessage } = frames

/** Parses a peer's membership entry. Returns undefined if it is invalid. */
export const readRateEntry = lenient(ENTRY).decode
