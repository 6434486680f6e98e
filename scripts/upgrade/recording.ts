/** What a scenario needs to drive a release. */

import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type * as phoenix from '../../src/index.ts'
import { temporaryFolder } from '../../test/kit/folder.ts'
import { importFrom, isSince } from './fixtures.ts'

/** Cursors, spill files and the manifest are written in the background. */
const FLUSH_MS = 3_000

interface Snapshotter {
  consider(): void
  take(): Promise<unknown>
}

export class Recording {
  readonly version: string
  /** The release's source tree. */
  readonly root: string
  /** Its content becomes the fixture's `files`. */
  readonly folder: string
  readonly #snapshotters = new Set<Snapshotter>()

  private constructor(version: string, root: string, folder: string) {
    this.version = version
    this.root = root
    this.folder = folder
  }

  static async of(version: string, root: string, folder: string): Promise<Recording> {
    const recording = new Recording(version, root, folder)
    const path = `src/consensus/replica/${recording.isSince('0.3.0') ? 'apply/' : ''}snapshotter.ts`
    const { prototype } = (await importFrom<{ Snapshotter: { prototype: Snapshotter } }>(root, path)).Snapshotter
    const { consider } = prototype
    prototype.consider = function (this: Snapshotter): void {
      recording.#snapshotters.add(this)
      consider.call(this)
    }
    return recording
  }

  isSince(version: string): boolean {
    return isSince(this.version, version)
  }

  /** Starts a node of the release, by default on the recorded folder. */
  async start(options: phoenix.NodeOptions = {}): Promise<phoenix.Node> {
    const { createNode } = await importFrom(this.root)
    const defaults = { name: 'recorded', dataDir: this.folder, listen: ['/ip4/127.0.0.1/tcp/0'] }
    return createNode({ ...defaults, logger: false, ...options })
  }

  /** Has every Raft group take a snapshot. The groups of jobs and topics have no API for that, and wait for 28 MiB. */
  async snapshot(): Promise<void> {
    for (const snapshotter of this.#snapshotters) await snapshotter.take()
  }

  flush(): Promise<void> {
    return sleep(FLUSH_MS)
  }

  /** Returns a backup archive in base64. */
  async backUp(node: phoenix.Node): Promise<string> {
    await using folder = await temporaryFolder()
    const { path } = await node.backup(join(folder.path, 'node.tar.gz'))
    return await readFile(path, 'base64')
  }
}

/** Stands for work that is in progress when the process is killed. */
export function hang(): Promise<never> {
  return new Promise(() => {})
}
