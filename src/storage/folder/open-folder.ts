/** Opens or repairs the store of a data folder together with its manifest. */

import { posix } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import type { Clock, Disk, RandomSource } from '../../base/ports.ts'
import { fileError, foreignIdentityError, storageError } from '../errors.ts'
import { Reserve } from '../log/reserve.ts'
import { openStore } from '../store/store.ts'
import type { RestoredEvent, StorageEvent, Store } from '../types.ts'
import { checkFolder, type FolderState } from './folder-check.ts'
import type { FolderFiles } from './folder-files.ts'
import { type ContentCheck, type Damage, originalOf, repairDisk } from './integrity.ts'
import { isLogPath, type Manifest } from './manifest.ts'
import { TrackedFolder } from './tracked-folder.ts'

export interface FolderComponents {
  readonly folder: FolderFiles
  /** The identity that opens the folder. */
  readonly peer: string
  readonly rng: RandomSource
  /** Records durably that the store may have lost writes. `id` is new each time. */
  markRestored(groups: Disk, id: string): Promise<void>
  /** Without a clock, the manifest is replaced only when files change and on closing. */
  readonly clock?: Clock | undefined
  readonly report?: ((event: StorageEvent | RestoredEvent) => void) | undefined
  /** Of the store's log. */
  readonly segmentBytes?: number | undefined
}

export interface OpenFolder {
  readonly store: Store
  /** The `store` folder. Other logs must be opened below it, so that the manifest lists them. */
  readonly disk: Disk
  /** The `groups` folder. */
  readonly marks: Disk
  readonly reserve: Reserve
  /** Closes the store too. The other logs must be closed first. */
  close(): Promise<void>
}

/**
 * Opens a data folder, or initialises an empty one. The caller holds its lock. Rejects with `ERR_CORRUPT` if a file is
 * missing, foreign or damaged, with `ERR_IDENTITY` if the folder belongs to another peer, or with `ERR_STORAGE`.
 *
 * @example
 * const folder = FolderFiles.in(new FileDisk('./data'))
 * const { store, close } = await openFolder({ folder, peer, rng: systemRng, markRestored })
 */
export async function openFolder(components: FolderComponents): Promise<OpenFolder> {
  const { folder, peer, clock, report, segmentBytes } = components
  const reserve = new Reserve(folder.folder('store'))
  try {
    const state = await checkFolder(folder)
    const [damage] = state.damage
    if (state.owner !== undefined && state.owner !== peer) throw foreignIdentityError(state.owner, peer)
    if (damage !== undefined) throw fileError(folder.describe(damage.file), damage)
    await reserve.open()
    const manifest = nextManifest(state, components)
    const tracked = new TrackedFolder(folder, manifest, reserve)
    if (state.copied !== undefined) await markLoss(manifest, components)
    await tidy(folder, state.obsolete.filter(isLogPath), state.later)
    if (state.copied !== undefined || !isDeepStrictEqual(manifest, state.manifest)) await tracked.save()
    await tidy(
      folder,
      state.obsolete.filter((path) => !isLogPath(path)),
      []
    )
    if (state.copied !== undefined) report?.(restoredEvent(state.copied, state.later))
    const disk = tracked.disk('store')
    const onWritten = clock && ((name: string, syncedBytes: number) => tracked.written(clock, name, syncedBytes))
    const store = await openStore(disk, { id: manifest.id, report, reserve, segmentBytes, onWritten })
    const close = async (): Promise<void> => {
      await store.close()
      await tracked.close()
      await reserve.close()
    }
    return { store, disk, marks: tracked.disk('groups'), reserve, close }
  } catch (cause) {
    await reserve.close()
    throw storageError('the data folder cannot be opened', cause)
  }
}

/**
 * Gives up missing files and damaged records so that the folder opens again, and returns what was given up. Damaged and
 * foreign files are kept as `<file>.original.corrupt`. An interrupted repair can be run again.
 */
export async function repairFolder(components: FolderComponents, check?: ContentCheck): Promise<Damage[]> {
  const { folder } = components
  const state = await checkFolder(folder)
  const unusable = state.damage.filter(({ reason }) => reason !== 'missing').map(({ file }) => file)
  await tidy(
    folder,
    [],
    unusable.filter((path) => !isLogPath(path))
  )
  const marks = below('groups', await repairDisk(folder.folder('groups'), check))
  for (const { file } of marks) state.files.delete(file)
  const manifest = nextManifest(state, components)
  // Voters must know of the loss before the store opens again, even if the repair is interrupted.
  await markLoss(manifest, components)
  await tidy(folder, state.obsolete.filter(isLogPath), [...unusable.filter(isLogPath), ...state.later])
  const tracked = new TrackedFolder(folder, manifest)
  await tracked.save()
  return [...state.damage, ...marks, ...below('store', await repairDisk(tracked.disk('store'), check))]
}

function nextManifest({ manifest, logs, files }: FolderState, { peer, rng }: FolderComponents): Manifest {
  const hasStore = [...logs.keys()].some((path) => posix.dirname(path) === 'store')
  const id = manifest !== undefined && hasStore ? manifest.id : randomId(rng)
  const inherited = manifest?.stamp ?? [...logs.values()].findLast(({ stamp }) => stamp !== 0)?.stamp
  const stamp = inherited ?? (Number.parseInt(id.slice(0, 8), 16) || 1)
  return { id, peer, stamp, createdAt: manifest?.createdAt, logs, files }
}

/** Must precede the next manifest, which removes the signs of the loss. */
async function markLoss(manifest: Manifest, { folder, rng, markRestored }: FolderComponents): Promise<void> {
  await markRestored(folder.folder('groups'), randomId(rng))
  manifest.files.set('groups/restored', true)
}

/** Deletes some files and sets others aside, durably. */
async function tidy(folder: FolderFiles, obsolete: readonly string[], kept: readonly string[]): Promise<void> {
  const changed = new Set<Disk>()
  for (const path of [...obsolete, ...kept]) {
    const [disk, name] = folder.locate(path)
    await (kept.includes(path) ? disk.rename(name, originalOf(name)) : disk.remove(name))
    changed.add(disk)
  }
  for (const disk of changed) await disk.sync()
}

function restoredEvent(reason: string, later: readonly string[]): RestoredEvent {
  const setAside = later.map(originalOf)
  const message =
    `The data folder was moved, truncated or put back from a copy (${reason}), so it may lack its latest writes. ` +
    'Consensus members catch up before they vote.' +
    (later.length === 0 ? '' : ` Log files written after the copy were set aside: ${setAside.join(', ')}.`)
  return { kind: 'storage-restored', setAside, message }
}

function below(folder: string, found: readonly Damage[]): Damage[] {
  return found.map((damage) => ({ ...damage, file: `${folder}/${damage.file}` }))
}

function randomId(rng: RandomSource): string {
  return Buffer.from(rng.bytes(16)).toString('hex')
}
