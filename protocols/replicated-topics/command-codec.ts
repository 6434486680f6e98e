/** Encodes and decodes the commands in the log of the topics group. */

import { ByteReader, ByteWriter } from '../envelope/bytes/bytes.ts'
import { COMMAND_VERSION } from './constants.ts'
import { COMMAND, type Command } from './messages.ts'

/** `size` is an estimate of the result's length. */
export function encodeCommand(command: Command, size = 256): Uint8Array {
  const out = new ByteWriter(size).number(COMMAND_VERSION)
  COMMAND.write(out, command)
  return out.view()
}

/** A batch is a view of `bytes`. Throws `ERR_MALFORMED`. */
export function decodeCommand(bytes: Uint8Array): Command {
  const input = new ByteReader(bytes)
  // Stored commands of version 1 have the same layout.
  input.number(COMMAND_VERSION, 1)
  const command = COMMAND.read(input)
  input.end()
  return command
}
