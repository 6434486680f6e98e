/** Encodes and decodes the frames that distribute group keys. */

import { frameCodecOf } from '../envelope/control/field-codecs.ts'
import { Kind, MAX_FRAME_BYTES } from './constants.ts'
import { FRAMES } from './messages.ts'

const frames = frameCodecOf('sealed', Kind, FRAMES, { maxBytes: MAX_FRAME_BYTES })

export const { encode: encodeSealedMessage, decode: decodeSealedMessage } = frames
