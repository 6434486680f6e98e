/** The part of a paged group's state machine that joins commands and keeps their pages. */

import { MeshError } from '../../../protocols/errors.ts'
import { decodeChecksums, encodeChecksums } from '../../../protocols/paged-groups/checksums.ts'
import { Fragment } from '../../../protocols/paged-groups/constants.ts'
import { join } from '../core/state/snapshot.ts'
import type { ApplyContext, Outcome, Replicated } from '../replica/types.ts'
import { type PageFormat, PageStore, type PageStoreComponents } from './page-store.ts'

export type PagedStateComponents = Omit<PageStoreComponents, 'isNeeded'>

const INCOMPLETE: Outcome = { ok: true, value: undefined }

/** `fragments` are the entries of a command that is not complete yet. */
export interface TableSnapshot<Table> {
  readonly table: Table
  readonly fragments: readonly Uint8Array[]
}

/** Skipping a command or a snapshot would make this replica differ from the others, so the `ERR_CORRUPT` stops it. */
export function readOrFail<T>(read: () => T, what: string): T {
  try {
    return read()
  } catch (cause) {
    const problem = `${what} is unreadable: ${(cause as Error).message}.`
    throw new MeshError('ERR_CORRUPT', `${problem} If a later release wrote it, upgrade this node.`, { cause })
  }
}

/** A subclass has the table: a small index that is snapshotted, and that refers to pages for everything large. */
export abstract class PagedState<Command> implements Replicated {
  readonly applied = undefined
  /** The estimated size of the table's pages, and of those among them that may not be evicted early. */
  abstract readonly bytes: number
  abstract readonly pinnedBytes: number
  readonly pages: PageStore<Command>
  readonly #format: PageFormat<Command>
  /** The entries of a command that is not complete yet. */
  #fragments: readonly Uint8Array[] = []
  #started = false
  /** While a command is incomplete, the index before its first entry. */
  #beforeCommand: number | undefined

  constructor(format: PageFormat<Command>, components: PagedStateComponents) {
    this.#format = format
    this.pages = new PageStore(format, { ...components, isNeeded: (page) => this.needs(page) })
  }

  /** What the group keeps, for error messages. */
  get subject(): string {
    return this.#format.subject
  }

  /**
   * The index at which a snapshot must end, if it cannot cover all applied entries.
   *
   * Snapshots have only the newest version, and an upgraded copy of a table would apply the rest of an old log by other
   * rules than the other replicas. So the state keeps its stored snapshot until a leader's first command upgrades it.
   */
  get boundary(): number | undefined {
    return this.isUpgraded ? this.#beforeCommand : 0
  }

  /** Whether the table has the newest version. */
  abstract readonly isUpgraded: boolean

  /** Applies a command to the table, and returns the results for its proposer. */
  protected abstract execute(command: Command, index: number): Uint8Array
  protected abstract needs(page: number): boolean
  protected abstract neededPages(): Iterable<number>
  /** Whether this node is about to read the pages that it applies. */
  protected abstract readsSoon(): boolean
  protected abstract encodeSnapshot(fragments: readonly Uint8Array[]): Uint8Array
  /** Replaces the table, and returns the snapshot's fragments. Throws `ERR_CORRUPT`. */
  protected abstract loadSnapshot(bytes: Uint8Array): readonly Uint8Array[]

  apply(data: Uint8Array, { index }: ApplyContext): Outcome {
    const fragment = data[0]
    const continues = fragment === Fragment.middle || fragment === Fragment.last
    // The leader's term ended, or its queue was full, before it had proposed the whole command.
    if (continues && this.#fragments.length === 0) return INCOMPLETE
    const fragments = [...(continues ? this.#fragments : []), data.subarray(1)]
    const isComplete = fragment === Fragment.whole || fragment === Fragment.last
    this.#fragments = isComplete ? [] : fragments
    this.#beforeCommand = isComplete ? undefined : continues ? this.#beforeCommand : index - 1
    if (!isComplete) return INCOMPLETE
    const bytes = fragments.length === 1 ? fragments[0]! : join(fragments)
    const command = readOrFail(() => this.#format.decode(bytes), `Entry ${index} of the ${this.subject}`)
    const value = this.execute(command, index)
    if (this.needs(index)) this.pages.add(index, bytes, this.readsSoon() ? command : undefined)
    return { ok: true, value }
  }

  query(): undefined {
    return undefined
  }

  /** A snapshot ends before an incomplete command, so its list of fragments holds the checksums of the pages. */
  capture(): Iterable<Uint8Array> {
    return [this.encodeSnapshot([encodeChecksums(this.pages.checksums)])]
  }

  flush(): Promise<void> {
    return this.pages.flush()
  }

  restore(bytes: Uint8Array): void {
    const fragments = this.loadSnapshot(bytes)
    // A snapshot of 0.2.0 has no checksums, and may have the fragments of an incomplete command.
    const checksums = decodeChecksums(fragments[0])
    this.#fragments = checksums === undefined ? fragments : []
    this.#beforeCommand = this.#fragments.length > 0 ? 0 : undefined
    this.pages.replaceChecksums(checksums ?? new Map())
    if (!this.#started) return
    this.pages.reconcile(this.neededPages())
    // The snapshot has replaced the log that held these pages. The next snapshot repeats a failed write.
    this.pages.flush().catch(() => {})
  }

  /** Call once the stored log has been applied. */
  start(): void {
    this.#started = true
    this.pages.reconcile(this.neededPages())
  }
}
