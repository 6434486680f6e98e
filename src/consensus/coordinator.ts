/** Implements coordinated delivery and shared agent state on a consensus group. */

import { MeshError } from '../../protocols/errors.ts'
import type { CoordinatedStep, Coordinator, DeliveryLock, DeliveryNames, LockWait, SharedValue } from '../base/ports.ts'
import type { Consistency, Wait } from './client/types.ts'
import { lockOf } from './core/state/delivery-log.ts'
import type { GroupEvent } from './events.ts'
import type { GroupComponents } from './group.ts'
import { acquire, type LockLease } from './lock-lease.ts'

/** Longer than an election, but shorter than a delivery attempt, so that a retry finds a dead host's lock free. */
const LOCK_TTL_MS = 2_000
/** Time without progress after which a step or a read fails. Within a run, the wait is reported and continues. */
const TIMEOUT_MS = 5_000

interface CoordinatorComponents extends Pick<GroupComponents, 'client' | 'clock' | 'nonce'> {
  /** A run has waited `TIMEOUT_MS` for the group. */
  stalled(): void
}

/** Uses the group's `locks` and `deliveries` parts. */
export class GroupCoordinator implements Coordinator {
  readonly #components: CoordinatorComponents
  readonly #run: { readonly signal: AbortSignal } | undefined

  constructor(components: CoordinatorComponents, run?: { readonly signal: AbortSignal }) {
    this.#components = components
    this.#run = run
  }

  /** Creates the coordinator of a group. It reports waiting runs at most once per `TIMEOUT_MS`. */
  static of(group: GroupComponents, emit: (event: GroupEvent) => void): GroupCoordinator {
    const { name, client, clock, nonce } = group
    let quietUntil = 0
    const stalled = (): void => {
      if (clock.monotonic() < quietUntil) return
      quietUntil = clock.monotonic() + TIMEOUT_MS
      emit({ kind: 'state-stalled', group: name })
    }
    return new GroupCoordinator({ client, clock, nonce, stalled })
  }

  during(run: { readonly signal: AbortSignal }): Coordinator {
    return new GroupCoordinator(this.#components, run)
  }

  async acquire(names: DeliveryNames, wait: LockWait): Promise<DeliveryLock> {
    const { delivery } = names
    // An unlimited wait expects another holder, so it is not reported as a stall.
    const lease =
      this.#run === undefined || wait.timeout === Number.POSITIVE_INFINITY
        ? this.#lock(delivery, wait)
        : this.#wait('Acquiring the delivery lock', ({ signal, overdue }) => {
            const timer = this.#components.clock.after(TIMEOUT_MS, overdue!)
            return this.#lock(delivery, { signal, timeout: Number.POSITIVE_INFINITY }).finally(() => timer.cancel())
          })
    return new HeldDelivery(await lease, names)
  }

  #lock(delivery: string, { signal, timeout }: LockWait): Promise<LockLease> {
    const { client, clock, nonce } = this.#components
    return mapTimeout(
      acquire({
        client,
        clock,
        name: lockOf(delivery),
        waiter: nonce(),
        ttl: LOCK_TTL_MS,
        isFenced: true,
        signal,
        timeout
      }),
      'Acquiring the delivery lock'
    )
  }

  async delivered(lock: DeliveryLock): Promise<boolean> {
    const held = lock as HeldDelivery
    const { delivery, former, serial, isFirstAttempt } = held.names
    const has = async (delivered: string | undefined): Promise<unknown> =>
      delivered !== undefined && this.#ask({ delivered }, 'session')
    // Another attempt may commit while this one runs, so only the first check may excuse the serial.
    held.names = { delivery, former, serial }
    const hasSerial = has(serial).catch((error: unknown) => {
      if (!isFirstAttempt || !(error instanceof MeshError) || error.code !== 'ERR_GAP') throw error
      held.names = { delivery, former }
    })
    return (await Promise.all([has(delivery), has(former), hasSerial])).includes(true)
  }

  /**
   * The step is one proposal however long it waits, so its session applies it once. It is proposed again only after the
   * group has refused it.
   */
  async record({ delivery, lock, reads, changes }: CoordinatedStep): Promise<void> {
    const held = lock as HeldDelivery | undefined
    const update = { reads: [...reads], changes: changes.map(({ key, value }) => [key, value]) }
    const serial = held?.names.serial && { serial: held.names.serial }
    const propose = (): Promise<unknown> => {
      const step = delivery === undefined ? update : { delivery, ...serial, token: held?.lease.token, ...update }
      return this.#wait("Committing the agent's state", (wait) =>
        this.#components.client.propose('deliveries', { step }, wait)
      )
    }
    if (delivery === undefined || held === undefined) return void (await propose())
    try {
      await propose()
    } catch (error) {
      // A timeout has a cause, and its outcome is unknown. The group's refusal has none.
      const isLockLost = error instanceof MeshError && error.code === 'ERR_COORDINATION_TIMEOUT' && !error.cause
      if (!isLockLost || !(await this.#retake(delivery, held))) throw error
      await propose()
    }
    // Recording the delivery has released the lock.
    held.lease.gone()
  }

  /** Takes a lock again that has expired, as in an outage. Returns false if the run or the delivery is over. */
  async #retake(delivery: string, held: HeldDelivery): Promise<boolean> {
    const signal = this.#run?.signal
    if (signal?.aborted !== false) return false
    held.lease.gone()
    held.lease = await this.#lock(delivery, { signal, timeout: TIMEOUT_MS })
    return !(await this.delivered(held))
  }

  async read(key: string, lock: DeliveryLock | undefined): Promise<SharedValue> {
    const shared = (await this.#ask({ get: key }, consistencyFor(lock))) as SharedValue | undefined
    return shared ?? { value: undefined, version: 0 }
  }

  list(prefix: string, lock: DeliveryLock | undefined): Promise<(readonly [key: string, shared: SharedValue])[]> {
    return this.#ask({ entries: prefix }, consistencyFor(lock)) as Promise<[string, SharedValue][]>
  }

  #ask(question: object, consistency: Consistency): Promise<unknown> {
    return this.#wait('Reading the shared state', (wait) =>
      this.#components.client.read('deliveries', question, consistency, wait)
    )
  }

  /** Gives a call `TIMEOUT_MS`, and then the rest of the run. A run that was aborted can so still store its work. */
  async #wait<T>(what: string, call: (wait: Wait) => Promise<T>): Promise<T> {
    const run = this.#run
    if (run === undefined) return mapTimeout(call({ timeout: TIMEOUT_MS, followsProgress: true }), what)
    const { stalled } = this.#components
    const over = new AbortController()
    const giveUp = (): void => over.abort()
    let signal: AbortSignal | undefined
    const overdue = (): void => {
      signal = run.signal
      if (signal.aborted) giveUp()
      else {
        signal.addEventListener('abort', giveUp)
        stalled()
      }
    }
    try {
      return await mapTimeout(call({ signal: over.signal, timeout: TIMEOUT_MS, followsProgress: true, overdue }), what)
    } catch (error) {
      throw over.signal.aborted ? timedOut(what, signal!.reason) : error
    } finally {
      signal?.removeEventListener('abort', giveUp)
    }
  }
}

/** A lock holder has seen the granting entry, so session reads are recent enough. */
function consistencyFor(lock: DeliveryLock | undefined): Consistency {
  return lock === undefined ? 'strong' : 'session'
}

class HeldDelivery implements DeliveryLock {
  lease: LockLease
  names: DeliveryNames

  constructor(lease: LockLease, names: DeliveryNames) {
    this.lease = lease
    this.names = names
  }

  /** Does not wait, because the lock expires if the release fails. */
  async release(): Promise<void> {
    this.lease.release({ timeout: LOCK_TTL_MS }).catch(() => {})
  }
}

/** Converts timeouts and quorum loss to `ERR_COORDINATION_TIMEOUT`. */
async function mapTimeout<T>(asked: Promise<T>, what: string): Promise<T> {
  try {
    return await asked
  } catch (error) {
    if (!(error instanceof MeshError) || (error.code !== 'ERR_NO_QUORUM' && error.code !== 'ERR_TIMEOUT')) throw error
    throw timedOut(what, error)
  }
}

function timedOut(what: string, cause: unknown): MeshError {
  const message = `${what} timed out. Check that the consensus group has a quorum.`
  return new MeshError('ERR_COORDINATION_TIMEOUT', message, { cause })
}
