/** `phoenix doctor` checks of the data folder, the identity file and stored data. */

import { access, constants, stat } from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'
import type { MeshError } from '../../../protocols/errors.ts'
import { IDENTITY_FILE, readIdentity } from '../../network/identity.ts'
import { damageError, verifyData } from '../../node/data-folder.ts'
import { FileDisk } from '../../storage/file-disk.ts'
import { checkFolder } from '../../storage/folder-check.ts'
import { FolderFiles } from '../../storage/folder-files.ts'
import { checkOwner } from '../../system/control/ownership.ts'
import { looseMode } from '../../system/private-file.ts'
import { type Check, failure, ok, reasonOf, warning } from './types.ts'

export const dataFolder: Check = async ({ dataDir }) => {
  if (dataDir === undefined)
    return [warning('data folder', 'none', 'set one with --data, or all state is lost on restart')]
  try {
    await checkOwner(dataDir)
    const folder = await nearestExisting(resolve(dataDir))
    await access(folder, constants.R_OK | constants.W_OK | constants.X_OK)
    const there = folder === resolve(dataDir)
    return [ok('data folder', there ? `${dataDir} is writable` : `${dataDir} can be created`)]
  } catch (error) {
    return [
      failure('data folder', reasonOf(error), `give this user write access to ${dataDir}, or choose another --data`)
    ]
  }
}

async function nearestExisting(path: string): Promise<string> {
  try {
    const found = await stat(path)
    if (found.isDirectory()) return path
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ENOENT' || path === dirname(path)) throw error
    return nearestExisting(dirname(path))
  }
  throw new Error(`${path} is not a folder`)
}

export const identity: Check = async ({ dataDir, security }) => {
  if (dataDir === undefined) return []
  const file = join(dataDir, IDENTITY_FILE)
  const found = await stat(file).catch(() => undefined)
  if (found === undefined) {
    const state = await checkFolder(FolderFiles.in(new FileDisk(dataDir))).catch(() => undefined)
    // The check of the stored data reports a key that is lost.
    return state?.used ? [] : [ok('identity', 'none yet: the first start creates one')]
  }
  try {
    const mode = looseMode(found.mode)
    if (mode !== undefined) {
      return [
        failure('identity', `${file} has mode ${mode}: other users could impersonate this node`, `chmod 600 ${file}`)
      ]
    }
    const known = await readIdentity(dataDir, security.passphrase)
    return [ok('identity', `${known?.peer}${known?.encrypted ? ', encrypted' : ''}`)]
  } catch (error) {
    return [
      failure(
        'identity',
        reasonOf(error),
        `restore ${file} from a backup, or use an empty folder to start as a new node`
      )
    ]
  }
}

export const storedData: Check = async ({ dataDir }, signal) => {
  if (dataDir === undefined) return []
  try {
    const { files, damage } = await verifyData(dataDir, { signal })
    const [first] = damage
    if (first?.file === IDENTITY_FILE && first.reason !== undefined) {
      const remedy = 'put the right key back, or use an empty folder to start as a new node'
      return [failure('stored data', `ERR_CORRUPT: ${damageError(dataDir, first).message}`, remedy)]
    }
    // A damaged identity has a check of its own.
    const damaged = new Set(damage.filter(({ file }) => file !== IDENTITY_FILE).map(({ file }) => join(dataDir, file)))
    if (damaged.size === 0) return [ok('stored data', `${files} files verified`)]
    const remedy = `stop the node and run \`phoenix data repair --data ${dataDir}\`, or restore a backup`
    return [failure('stored data', `ERR_CORRUPT: ${[...damaged].join(', ')}`, remedy)]
  } catch (error) {
    if ((error as MeshError).code === 'ERR_NO_DATA_DIR') return []
    return [failure('stored data', reasonOf(error), `check that this user can read ${dataDir}`)]
  }
}
