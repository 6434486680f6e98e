/** Encodes and decodes the frames that exchange agent certificates and revocations. */

import { frameCodecOf } from '../envelope/control/field-codecs.ts'
import { Kind, MAX_FRAME_BYTES } from './constants.ts'
import { FRAMES } from './messages.ts'

const frames = frameCodecOf('keys', Kind, FRAMES, { maxBytes: MAX_FRAME_BYTES })

export const { encode: encodeKeysMessage, decode: decodeKeysMessage } = frames
