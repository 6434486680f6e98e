/** Generates and loads the pre-shared key of a libp2p private network. */

import { randomBytes } from 'node:crypto'
import type { ConnectionProtector } from '@libp2p/interface'
import { MeshError } from '../../protocols/errors.ts'
import { decodeText } from '../../protocols/text.ts'
import { withFile } from '../system/open-file.ts'
import { readFailure, wordsOf } from '../system/text-file.ts'
import { ProtectedConnection } from './pnet/protected-connection.ts'
import { loadXSalsa20 } from './pnet/xsalsa20.ts'

const HEADER = '/key/swarm/psk/1.0.0/'
const FORM = /^\/key\/swarm\/psk\/1\.0\.0\/\/base16\/([\da-f]{64})$/i
const KEY_BYTES = 32
/** Leaves room for UTF-16, with lines that are padded to the width of a terminal. */
const MAX_FILE_BYTES = 4_096

/** Generates a key in the standard swarm.key format. */
export function makeSwarmKey(): string {
  return formatKey(randomBytes(KEY_BYTES).toString('hex'))
}

function formatKey(hex: string): string {
  return `${HEADER}\n/base16/\n${hex}\n`
}

/**
 * Creates the connection protector from a key or its file. Rejects with `ERR_CONFIG` if the key is unreadable or
 * invalid.
 */
export async function protectorOf(textOrFile: string): Promise<() => ConnectionProtector> {
  const text = textOrFile.includes(HEADER) ? textOrFile : await readKey(textOrFile)
  // Docker's --env-file keeps the quotes around a value.
  const hex = FORM.exec(
    wordsOf(text)
      .join('')
      .replace(/^(["'])(.*)\1$/, '$2')
  )?.[1]
  if (hex === undefined) throw refusal('is not a valid pre-shared key: create one with phoenix keys swarm')
  try {
    const cipherFor = loadXSalsa20(Buffer.alloc(KEY_BYTES, hex, 'hex'))
    return () => ({ protect: async (connection) => new ProtectedConnection(connection, cipherFor) })
  } catch (cause) {
    process.emitWarning(
      `privateNetwork uses a slower cipher, because sodium-native cannot be loaded on this ${process.platform}-${process.arch} system. Install with optional dependencies, and keep phoenix-mesh out of your bundle.`,
      { detail: String(cause).split('\n')[0] }
    )
    const { preSharedKey } = await import('@libp2p/pnet')
    return preSharedKey({ psk: Buffer.from(formatKey(hex)) })
  }
}

async function readKey(file: string): Promise<string> {
  try {
    return await withFile(file, 'r', async (handle) => {
      const { mode } = await handle.stat()
      // Only a warning, since the operator controls the file. Group access is normal for container secrets.
      if ((mode & 0o007) !== 0)
        process.emitWarning(`privateNetwork is open to every user of this machine: chmod 600 ${file}`)
      const { buffer, bytesRead } = await handle.read(Buffer.alloc(MAX_FILE_BYTES))
      return decodeText(buffer.subarray(0, bytesRead), file)
    })
  } catch (cause) {
    throw refusal(`cannot be read (${readFailure(cause)})`, cause)
  }
}

function refusal(what: string, cause?: unknown): MeshError {
  const key = 'privateNetwork'
  return new MeshError('ERR_CONFIG', `${key} ${what}`, { cause, details: { key } })
}
