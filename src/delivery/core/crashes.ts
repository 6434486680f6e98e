/** Poison message detection: counts the workers that died while handling a message. */

/** The part of a message's state that poison detection uses. */
export interface CrashState {
  /** How many workers were lost while their handler ran this message. */
  crashes: number
  /** The worker of the current attempt has reported that its handler is running. */
  running: boolean
  /** The instances that were counted. An instance id is valid for one process run. */
  crashed: string[] | undefined
}

/**
 * Records that contact with a worker was lost. A queued message is not charged. Each instance counts once, so a
 * connection that keeps breaking does not look like repeated crashes. `instance` is undefined if it is unknown.
 */
export function countCrash(message: CrashState, instance: string | undefined): void {
  if (!message.running) return
  if (instance !== undefined) {
    if (message.crashed?.includes(instance)) return
    message.crashed = [...(message.crashed ?? []), instance]
  }
  message.crashes++
}

/**
 * Whether the message must run alone, so that the deciding crash is not another message's. Isolating after the first
 * crash would serialise every job of a worker that was merely killed.
 */
export function isSuspect({ crashes }: CrashState, maxCrashes: number): boolean {
  return crashes > 0 && crashes >= maxCrashes - 1
}
