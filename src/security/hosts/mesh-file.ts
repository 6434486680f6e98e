/** The file that ties a data folder to a mesh. A node reads it before its store, because it decides how to listen. */

import * as f from '../../../protocols/envelope/control/fields.ts'
import { MeshError } from '../../../protocols/errors.ts'
import type { Disk } from '../../base/ports.ts'
import { corruptError, pathOf, storageError } from '../../storage/errors.ts'
import { readCheckedFile, writeCheckedFile } from '../../storage/folder/checked-file.ts'

const NAME = 'mesh'
const FORMAT = 1
/** A key in the store that reveals the loss of the file. */
export const MESH_MARKER = 'hosts/joined'

const strings = f.list(f.string)
const MESH = f.map({
  /** The issuer's peer ID. Absent on the issuer itself. */
  issuer: f.optional(f.string),
  /** The issuer's multiaddrs from the tickets, newest first. */
  addresses: strings,
  name: f.optional(f.string),
  /** Only the issuer keeps these two, because its hosts and tickets depend on them. */
  listen: f.optional(strings),
  announce: f.optional(strings),
  /** The TCP port that the node last listened on. */
  port: f.optional(f.integer(1, 65_535)),
  /** In PEM. The key is the node's identity. */
  certificate: f.optional(f.map({ cert: f.string, ca: f.string })),
  isRemoved: f.optional(f.flag)
})

export type MeshFile = Readonly<f.Infer<typeof MESH>>

/** `groups` is the folder of that name. Rejects with `ERR_CORRUPT` or `ERR_STORAGE`. */
export async function readMeshFile(groups: Disk): Promise<MeshFile | undefined> {
  const bytes = await readCheckedFile(groups, NAME).catch((cause: unknown) => {
    throw storageError('the data folder cannot be opened', cause)
  })
  return bytes && parseMeshFile(bytes, pathOf(groups, NAME))
}

export async function writeMeshFile(groups: Disk, mesh: MeshFile): Promise<void> {
  await writeCheckedFile(groups, NAME, encodeMeshFile(mesh)).catch((cause: unknown) => {
    throw storageError("this host's certificate cannot be stored", cause)
  })
}

export function encodeMeshFile(mesh: MeshFile): Buffer {
  return Buffer.from(JSON.stringify({ format: FORMAT, ...mesh }))
}

export function parseMeshFile(bytes: Buffer, file: string): MeshFile {
  try {
    const content = JSON.parse(bytes.toString()) as { format: number }
    if (!(content.format > FORMAT)) return MESH.decode(content)
  } catch {
    throw corruptError(file, 0)
  }
  const details = { key: 'dataDir', reason: 'format', file }
  throw new MeshError('ERR_STORAGE', `${file} was written by a newer version of phoenix-mesh.`, { details })
}
