/** Generates and loads the pre-shared key of a libp2p private network. */

import { open } from 'node:fs/promises'
import { generateKey, preSharedKey } from '@libp2p/pnet'
import { MeshError } from '../../protocols/errors.ts'

const HEADER = '/key/swarm/psk/1.0.0/'
const FORM = /^\/key\/swarm\/psk\/1\.0\.0\/\r?\n\/base16\/\r?\n[\da-f]{64}\s*$/i
const KEY_BYTES = 95

/** Generates a key in the standard swarm.key format. */
export function makeSwarmKey(): string {
  const key = new Uint8Array(KEY_BYTES)
  generateKey(key)
  return `${Buffer.from(key).toString('latin1')}\n`
}

/**
 * Creates the connection protector from a key or its file. Rejects with `ERR_CONFIG` if the key is unreadable or
 * invalid.
 */
export async function protectorOf(textOrFile: string): Promise<ReturnType<typeof preSharedKey>> {
  const text = textOrFile.startsWith(HEADER) ? textOrFile : await readKey(textOrFile)
  if (!FORM.test(text)) throw refusal('is not a valid pre-shared key: create one with phoenix keys swarm')
  return preSharedKey({ psk: Buffer.from(text) })
}

async function readKey(file: string): Promise<string> {
  try {
    await using handle = await open(file)
    const { mode } = await handle.stat()
    // Only a warning, since the operator controls the file. Group access is normal for container secrets.
    if ((mode & 0o007) !== 0)
      process.emitWarning(`privateNetwork is open to every user of this machine: chmod 600 ${file}`)
    const { buffer, bytesRead } = await handle.read(Buffer.alloc(2 * KEY_BYTES))
    return buffer.toString('latin1', 0, bytesRead)
  } catch (cause) {
    if (cause instanceof MeshError) throw cause
    throw refusal(`cannot be read (${(cause as NodeJS.ErrnoException).code})`, cause)
  }
}

function refusal(what: string, cause?: unknown): MeshError {
  const key = 'privateNetwork'
  return new MeshError('ERR_CONFIG', `${key} ${what}`, { cause, details: { key } })
}
