/** `phoenix doctor` checks of the data folder, the identity file and stored data. */

import { access, constants, stat } from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'
import type { MeshError } from '../../../protocols/errors.ts'
import { plural } from '../../base/plural.ts'
import { shellWord } from '../../base/shell-word.ts'
import { describeLostKey, folderState, IDENTITY_FILE, keyRemedy, readIdentity } from '../../network/crypto/identity.ts'
import { verifyData } from '../../node/data-folder.ts'
import { FAULTS, faultOf } from '../../storage/errors.ts'
import { checkOwner } from '../../system/control/ownership.ts'
import { looseMode } from '../../system/private-file.ts'
import { type Check, type Finding, failure, ok, reasonOf } from './types.ts'

export const dataFolder: Check = async ({ dataDir }) => {
  if (dataDir === undefined) return [ok('data folder', 'none; the node gets a new identity at each start')]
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
  const state = await folderState(dataDir)
  const unusable = (what: string): Finding[] => [
    failure('identity', `ERR_IDENTITY: ${file} ${what}`, keyRemedy(dataDir))
  ]
  if (found === undefined) {
    return state?.used ? unusable(describeLostKey(state)) : [ok('identity', 'none yet: the first start creates one')]
  }
  try {
    const mode = looseMode(found.mode)
    if (mode !== undefined) {
      return [
        failure('identity', `${file} has mode ${mode}: other users could impersonate this node`, `chmod 600 ${file}`)
      ]
    }
    const known = await readIdentity(dataDir, security.passphrase)
    if (state?.owner !== undefined && state.owner !== known?.peer) {
      return unusable(`${FAULTS.foreign}: it is the key of ${known?.peer}, and the data is that of ${state.owner}`)
    }
    return [ok('identity', `${known?.peer}${known?.encrypted ? ', encrypted' : ''}`)]
  } catch (error) {
    return [failure('identity', reasonOf(error), keyRemedy(dataDir))]
  }
}

export const storedData: Check = async ({ dataDir }, signal) => {
  if (dataDir === undefined) return []
  try {
    const { files, damage } = await verifyData(dataDir, { signal })
    // The identity has a check of its own. Each other file is named once, with its first fault.
    const byFile = Map.groupBy(
      damage.filter(({ file }) => file !== IDENTITY_FILE),
      ({ file }) => join(dataDir, file)
    )
    if (byFile.size === 0) return [ok('stored data', `${plural(files, 'file')} verified`)]
    const faults = Array.from(byFile, ([file, [first]]) => `${file} ${faultOf(first!)}`)
    const remedy =
      `run \`phoenix data verify --data ${shellWord(dataDir)}\` to see what may be lost; then restore a backup, ` +
      `or give up that data with \`phoenix data repair --data ${shellWord(dataDir)}\``
    return [failure('stored data', `ERR_CORRUPT: ${faults.join(', ')}`, remedy)]
  } catch (error) {
    if ((error as MeshError).code === 'ERR_NO_DATA_DIR') return []
    return [failure('stored data', reasonOf(error), `check that this user can read ${dataDir}`)]
  }
}
