import { join, relative, resolve, sep } from 'node:path'
import { MeshError } from '../../protocols/errors.ts'
import { markRestored } from '../consensus/replica/store/restore-marker.ts'
import { declaredPeer, IDENTITY_FILE, keyRemedy, parseIdentity } from '../network/crypto/identity.ts'
import { isFile, restoreBackup, writeBackup } from '../storage/backup/backup.ts'
import { FolderSnapshot } from '../storage/backup/folder-snapshot.ts'
import { FAULTS, fileError, storageError } from '../storage/errors.ts'
import { FileDisk } from '../storage/file-disk.ts'
import { checkFolder } from '../storage/folder/folder-check.ts'
import { FolderFiles } from '../storage/folder/folder-files.ts'
import { lockFolder } from '../storage/folder/folder-lock.ts'
import { type Damage, originalOf, verifyDisk } from '../storage/folder/integrity.ts'
import { isLogPath, MANIFEST_PATH } from '../storage/folder/manifest.ts'
import { repairFolder } from '../storage/folder/open-folder.ts'
import type { BackupResult, DataOptions, DataProgress } from '../storage/types.ts'
import { isEncryptedKey } from '../system/encrypted-key.ts'
import { systemRng } from '../system/random.ts'

/** Maintenance of a whole data folder: verify, repair, backup and restore. */

/** What a node keeps in its data folder, apart from sockets. */
const ENTRIES = [IDENTITY_FILE, 'groups', 'store']

const LOST_RANGE = 'every change to the store in this range is lost'
const LOST_FILE = 'every change that this file held is lost: values may be gone or older, and deleted ones may return'

/** What losing a record or a file means, by the beginning of its key or path. The first match applies. */
const CONSEQUENCES: readonly (readonly [prefix: string, loss: string])[] = [
  ['outbox/', 'durable messages may be lost or sent again'],
  ['scheduled/', 'delayed messages may be lost or sent again'],
  ['t/', 'durable messages may be handled twice'],
  ['letters/', 'dead letters may be lost or reappear'],
  ['state/', 'agent state may go back to an older value'],
  ['inbox/', 'exactly-once messages may be handled again'],
  ['hosts/', 'tickets may be lost or work again, and hosts with expired certificates may need new tickets'],
  ['raft/', 'consensus entries are lost unless other members have them'],
  [IDENTITY_FILE, "the node's identity and its agents' keys are lost unless a backup has this file"],
  [MANIFEST_PATH, 'other missing files cannot be noticed, and consensus members must catch up before they vote'],
  ['groups/mesh', 'the next start needs --create-mesh on the issuer, or --join with any ticket on another host'],
  ['groups/', 'no data is lost, but consensus members must catch up before they vote'],
  ['store/publications/', 'subscribers that are behind may miss publications'],
  ['store/spill/', 'spilled messages may be lost or delivered again'],
  ['store/', LOST_RANGE],
  ['store', 'all stored data is lost']
]

export interface DamageReport extends Damage {
  /** A description of the data that may be lost. */
  readonly loss: readonly string[]
  /** Where a repair kept the damaged file. */
  readonly original?: string
}

export interface VerifyResult {
  readonly ok: boolean
  readonly files: number
  readonly bytes: number
  readonly damage: readonly DamageReport[]
  /** Encrypted files that could not be checked without the passphrase. */
  readonly unchecked: readonly string[]
}

export interface MaintenanceOptions extends DataOptions {
  readonly passphrase?: string | undefined
}

/** Checks the files against the manifest, and every checksum. Changes nothing. The node may be running. */
export function verifyData(dataDir: string, options: MaintenanceOptions = {}): Promise<VerifyResult> {
  return explained(`Cannot verify ${dataDir}`, async () => {
    using snapshot = await snapshotOf(dataDir)
    return (await verify(snapshot, options)).result
  })
}

/** Gives up missing files and damaged records. Rejects with `ERR_CONFIG` while a node runs on the folder. */
export function repairData(dataDir: string, options: MaintenanceOptions = {}): Promise<DamageReport[]> {
  return explained(`Cannot repair ${dataDir}`, async () => {
    using snapshot = await snapshotOf(dataDir)
    const { result, peer } = await verify(snapshot, options)
    await using _lock = await lockFolder(dataDir)
    if (result.ok) return []
    if (result.damage[0]!.file === IDENTITY_FILE) throw damageError(dataDir, result.damage[0]!)
    const folder = FolderFiles.in(new FileDisk(dataDir))
    // A store that never had an identity is claimed by the first node that starts on it.
    const components = { folder, peer: peer ?? '', rng: systemRng, markRestored }
    return await repairFolder(components, isPlausible).then((repaired) => repaired.map(describeRepaired))
  })
}

/** Verifies the folder and archives it. The node may be running. */
export function backupData(dataDir: string, path: string, options: MaintenanceOptions = {}): Promise<BackupResult> {
  return explained(`Cannot write the backup ${path}`, async () => {
    if (
      typeof path !== 'string' ||
      path === '' ||
      ENTRIES.includes(relative(dataDir, path).split(sep)[0]!.toLowerCase())
    ) {
      const message = `The backup path must name a file outside the node's own files, but is ${JSON.stringify(path)}.`
      throw new MeshError('ERR_CONFIG', message, { details: { key: 'path' } })
    }
    const file = resolve(path)
    using snapshot = await snapshotOf(dataDir)
    const { result, used, isCopy } = await verify(snapshot, options)
    const { damage, files } = result
    if (damage.length > 0) throw damageError(dataDir, damage[0]!)
    if (!used && (await isFile(file))) {
      const message =
        `${resolve(dataDir)} holds no store, so the backup ${file} was not replaced. ` +
        'Check that the volume is mounted, or back up to a new file.'
      throw new MeshError('ERR_NO_DATA_DIR', message, { details: { key: 'dataDir' } })
    }
    track(snapshot, 'backup', options)
    return { path: file, files, ...(await writeBackup(snapshot, file, ENTRIES, isCopy)) }
  })
}

/** Unpacks a backup into an empty or missing folder. Returns the number of files. */
export function restoreData(dataDir: string, path: string, options: DataOptions = {}): Promise<number> {
  return explained(`Cannot restore ${path}`, () =>
    restoreBackup(path, dataDir, {
      roots: ENTRIES,
      prepare: (staging) => markRestored(staging.folder('groups')),
      onProgress: (done, total) => report(options, { phase: 'restore', done, total })
    })
  )
}

/** `advice` replaces the usual advice for a data file. */
export function damageError(dataDir: string, damage: Damage, advice?: string): MeshError {
  const { offset, reason } = damage
  const file = join(dataDir, damage.file)
  if (damage.file !== IDENTITY_FILE) return fileError(file, damage, advice)
  const message =
    `The identity file ${file} ${reason === undefined ? 'is damaged, or its passphrase is wrong' : FAULTS[reason]}. ` +
    `\`phoenix data repair\` cannot rebuild a key: ${keyRemedy(dataDir)}.`
  return new MeshError('ERR_CORRUPT', message, { details: { key: 'dataDir', file, offset, ...(reason && { reason }) } })
}

async function snapshotOf(dataDir: string): Promise<FolderSnapshot> {
  const snapshot = await FolderSnapshot.take(dataDir, ENTRIES)
  if (snapshot.paths.length > 0) return snapshot
  throw new MeshError('ERR_NO_DATA_DIR', `There is no node data in ${resolve(dataDir)}. Name the folder with --data.`)
}

interface Verified {
  readonly isCopy: boolean
  readonly result: VerifyResult
  /** The peer of the identity file, if it is readable. */
  readonly peer: string | undefined
  /** Whether a node has stored anything in the folder. */
  readonly used: boolean
}

/** Also takes the files that a starting node would not use out of the snapshot. */
async function verify(snapshot: FolderSnapshot, options: MaintenanceOptions): Promise<Verified> {
  const { damage, obsolete, later, owner, used, copied } = await checkFolder(FolderFiles.in(snapshot.disk()))
  const unusable = damage.filter(({ reason }) => reason !== 'missing').map(({ file }) => file)
  for (const path of [...obsolete.filter(isLogPath), ...later, ...unusable]) snapshot.omit(path)
  track(snapshot, 'verify', options)
  const found = [...damage, ...(await verifyDisk(snapshot.disk(), isPlausible))]
  const { peer, locked } = await readKey(snapshot, options.passphrase)
  const key = { file: IDENTITY_FILE, offset: 0, bytes: 0, keys: [] }
  if (!snapshot.paths.includes(IDENTITY_FILE)) {
    if (used) found.unshift({ ...key, reason: 'missing' })
  } else if (peer === undefined) found.unshift(key)
  else if (owner !== undefined && owner !== peer) found.unshift({ ...key, reason: 'foreign' })
  const result = {
    ok: found.length === 0,
    files: snapshot.paths.length,
    bytes: snapshot.bytes,
    damage: found.map(describe),
    unchecked: locked ? [IDENTITY_FILE] : []
  }
  return { result, peer, used, isCopy: copied !== undefined }
}

/** `peer` is undefined if the file is missing or damaged. */
async function readKey(
  snapshot: FolderSnapshot,
  passphrase?: string
): Promise<{ peer?: string | undefined; locked?: true }> {
  if (!snapshot.paths.includes(IDENTITY_FILE)) return {}
  const file = await snapshot.disk().open(IDENTITY_FILE)
  const bytes = Buffer.from(await file.read(0, file.size))
  const text = bytes.toString('latin1')
  if (passphrase === undefined && isEncryptedKey(text)) return { peer: declaredPeer(text), locked: true }
  return parseIdentity(IDENTITY_FILE, bytes, passphrase).catch(() => ({}))
}

/** Mirrors what the publication log demands of its epoch, and a consensus group of its mark. */
function isPlausible(name: string, content: Buffer): boolean {
  if (name === 'epoch')
    return content.length === 8 && Number.isSafeInteger(content.readDoubleBE()) && content.readDoubleBE() > 0
  return !/^[\da-f]{32}$/.test(name) || /^\d/.test(content.toString())
}

function describe(damage: Damage): DamageReport {
  // The other logs hold no keys.
  const keys = /^store\/[^/]+$/.test(damage.file) ? damage.keys : []
  const loss = [damage.file, ...keys].flatMap(
    (name) => CONSEQUENCES.find(([prefix]) => name.startsWith(prefix))?.[1] ?? []
  )
  return {
    ...damage,
    keys,
    loss: [...new Set(loss)].map((text) => (damage.reason && text === LOST_RANGE ? LOST_FILE : text))
  }
}

function describeRepaired(damage: Damage): DamageReport {
  return { ...describe(damage), ...(damage.reason !== 'missing' && { original: originalOf(damage.file) }) }
}

function track(snapshot: FolderSnapshot, phase: DataProgress['phase'], options: DataOptions): void {
  const total = snapshot.bytes
  let done = 0
  snapshot.onRead = (bytes) => {
    done = Math.min(total, done + bytes)
    report(options, { phase, done, total })
  }
}

function report({ signal, onProgress }: DataOptions, progress: DataProgress): void {
  if (signal?.aborted) throw new MeshError('ERR_ABORTED', 'The operation was cancelled.', { cause: signal.reason })
  onProgress?.(progress)
}

function explained<T>(what: string, work: () => Promise<T>): Promise<T> {
  return work().catch((cause: unknown) => {
    throw storageError(what, cause)
  })
}
