/** Reads and parses files of bootstrap addresses. */

import { MeshError } from '../../protocols/errors.ts'
import { splitList } from '../base/comma-list.ts'
import { expandHostPort } from '../network/dialing/host-port.ts'
import { readFailure, readTextFile } from '../system/text-file.ts'

/** Supplies the bootstrap addresses. Called for each join attempt. */
export type BootstrapSource = () => Promise<readonly string[]>

const MAX_FILE_BYTES = 1 << 20

/**
 * Reads bootstrap addresses from a file with one address per line, skipping empty lines and `#` comments. The file is
 * read at each attempt, so it may be written after the node starts. Rejects with `ERR_BOOTSTRAP` if it is unreadable.
 *
 * @example
 * createMembership({ …, options: { bootstrap: bootstrapFile('./peers.txt') } })
 */
export function bootstrapFile(path: string): BootstrapSource {
  return async () => {
    const text = await readTextFile(path).catch((cause: unknown) => {
      throw new MeshError('ERR_BOOTSTRAP', `The bootstrap file ${path} cannot be read (${readFailure(cause)})`, {
        cause,
        details: { path }
      })
    })
    if (text.length > MAX_FILE_BYTES)
      throw new MeshError('ERR_BOOTSTRAP', `The bootstrap file ${path} is too large; the limit is 1 MiB`)
    return parseAddresses(text)
  }
}

export function parseAddresses(text: string): string[] {
  const lines = text.split(/[\r\n]/).map((line) => line.replace(/\s#.*/, '').trim())
  return lines
    .filter((line) => line !== '' && !line.startsWith('#'))
    .flatMap(splitList)
    .map(expandHostPort)
}
