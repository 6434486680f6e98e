/** Reads files of bootstrap addresses, and recognises the names of this node. */

import { lookup } from 'node:dns/promises'
import { MeshError } from '../../protocols/errors.ts'
import { splitList } from '../base/comma-list.ts'
import { expandHostPort } from '../network/dialing/host-port.ts'
import { readFailure, readTextFile } from '../system/text-file.ts'
import { isOwnAddress } from './core/join/bootstrap-list.ts'

/** Supplies the bootstrap addresses. Called for each join attempt. */
export type BootstrapSource = () => Promise<readonly string[]>

const MAX_FILE_BYTES = 1 << 20
const DNS_ADDRESS = /^\/dns([46]?)\/([^/]+)(.*)$/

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

/** Whether the address has a name that resolves to this node. On a dual-stack host, one address family is enough. */
export async function isOwnName(address: string, own: readonly string[]): Promise<boolean> {
  const [, family, name, rest] = DNS_ADDRESS.exec(address) ?? []
  if (name === undefined || address.includes('/p2p/')) return false
  const records = await lookup(name, { family: Number(family), all: true }).catch(() => [])
  const families = Map.groupBy(records, (record) => record.family).values()
  return families.some((found) =>
    found.every((record) => isOwnAddress(`/ip${record.family}/${record.address}${rest}`, own))
  )
}
