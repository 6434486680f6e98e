/** Watches for revocation lists beside the `ca` file, so that copying a list there is enough to apply it. */

import { readFile } from 'node:fs/promises'
import { parse, resolve } from 'node:path'
import { isPem } from '../../../system/pem.ts'
import { readTextFile } from '../../../system/text-file.ts'
import { stampOf } from '../../../system/tls/certificates.ts'
import { listsIn } from '../../../system/tls/credentials.ts'
import { derOf } from '../../../system/tls/revocations.ts'
import type { CertificateOptions } from '../types.ts'
import type { MeshLists } from './mesh-lists.ts'

/** `ca.crl`, and the name of the `ca` file with the extension `.crl`. None if `crl` is set or `ca` is not a file. */
export function listFilesOf({ ca, crl }: Pick<CertificateOptions, 'ca' | 'crl'>): string[] {
  if (ca === undefined || crl !== undefined || isPem(ca)) return []
  const { dir, name } = parse(ca)
  return [...new Set([resolve(dir, 'ca.crl'), resolve(dir, `${name}.crl`)])]
}

/** Nobody has configured these files, so a fault in one is reported and never fails the node. */
export class ListFiles {
  readonly #stamps: Map<string, string>
  readonly #lists: Pick<MeshLists, 'supply'>
  #polling: Promise<void> | undefined

  constructor(files: readonly string[], lists: Pick<MeshLists, 'supply'>) {
    this.#stamps = new Map(files.map((file) => [file, 'none']))
    this.#lists = lists
  }

  poll(): Promise<void> {
    return (this.#polling ??= this.#poll().finally(() => (this.#polling = undefined)))
  }

  async #poll(): Promise<void> {
    for (const [file, seen] of this.#stamps) {
      const stamp = await stampOf(file)
      if (stamp === seen) continue
      const lists = stamp === 'none' ? [] : await read(file).catch(() => undefined)
      // A failed read is repeated, because its cause may pass without a change to the file.
      this.#stamps.set(file, lists === undefined ? 'unread' : stamp)
      if (lists !== undefined || seen !== 'unread') this.#lists.supply(file, lists ?? [new Uint8Array()])
    }
  }
}

/** Many authorities write DER. A PEM block is ASCII, and applies whatever the encoding of the text around it. */
async function read(file: string): Promise<Uint8Array[]> {
  const bytes = await readFile(file)
  const lists = listsIn(await readTextFile(file).catch(() => bytes.toString('latin1')))
  return lists.length > 0 ? lists.map(derOf) : [bytes]
}
