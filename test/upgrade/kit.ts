/** Unpacks a fixture, and starts current nodes on it. */

import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { rewindClock } from '../../scripts/upgrade/clock.ts'
import { type Files, type Fixture, writeFiles } from '../../scripts/upgrade/fixtures.ts'
import { createNode, type Node, type NodeOptions } from '../../src/index.ts'
import { restoreData, verifyData } from '../../src/node/data-folder.ts'
import { FileDisk } from '../../src/storage/file-disk.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { PortGuard } from './port-guard.ts'

export const WAIT = { timeout: 60_000 }

/** Disposal stops the nodes, deletes the folders and restores the clock. */
export class Upgrade implements AsyncDisposable {
  readonly cleanup = new AsyncDisposableStack()
  readonly ports = this.cleanup.use(new PortGuard())

  /** Sets the wall clock of this process to just after the recording. */
  constructor(fixture: Fixture) {
    this.cleanup.use(rewindClock(fixture.recordedAt + 1_000))
    // By the creation times of its files, an unpacked folder is a copy, and would be treated like a restored backup.
    const { createdAt } = FileDisk.prototype
    FileDisk.prototype.createdAt = async () => undefined
    this.cleanup.defer(() => void (FileDisk.prototype.createdAt = createdAt))
  }

  advanceClock(ms: number): void {
    this.cleanup.use(rewindClock(Date.now() + ms))
  }

  async unpack(files: Files): Promise<string> {
    const { path } = this.cleanup.use(await temporaryFolder())
    writeFiles(path, files)
    return path
  }

  /** Returns a folder with the content of a backup archive, which is given in base64. */
  async restore(backup: string): Promise<string> {
    const [file, folder] = [join(await this.unpack({}), 'node.tar.gz'), await this.unpack({})]
    await writeFile(file, backup, 'base64')
    await restoreData(folder, file)
    return folder
  }

  /** Fails if the folder is damaged, or if the node takes it for a copy. */
  async start(dataDir: string, options: NodeOptions = {}): Promise<Node> {
    assert.deepEqual((await verifyData(dataDir)).damage, [])
    const wasRestored = existsSync(join(dataDir, 'groups/restored'))
    const node = await createNode({ dataDir, logger: false, ...options })
    this.cleanup.defer(() => node.stop({ drain: false }))
    assert.equal(existsSync(join(dataDir, 'groups/restored')), wasRestored)
    return node
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.cleanup.disposeAsync()
  }
}

/** The effects that jobs have had since the upgrade. */
export class Effects {
  readonly #byJob = new Map<string, string[]>()

  readonly did = (id: string, effect: string): string => {
    this.#byJob.set(id, [...this.of(id), effect])
    return effect
  }

  of(id: string): string[] {
    return this.#byJob.get(id) ?? []
  }
}

/** Reads a subscription up to the publication `last`, and acknowledges the earlier ones. */
export async function readUpTo(subscription: AsyncIterable<{ data: unknown }>, last: unknown): Promise<unknown[]> {
  const received: unknown[] = []
  for await (const { data } of subscription) {
    received.push(data)
    if (data === last) break
  }
  return received
}
