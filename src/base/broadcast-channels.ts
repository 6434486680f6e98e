import type { Broadcast } from './ports.ts'

/**
 * Lets another protocol share a broadcast by claiming the channels that start with `prefix`. Other channels still go to
 * the listener that was installed before this call.
 */
export function channelsOf(broadcast: Broadcast, prefix: string): Broadcast {
  const before = broadcast.onMessage
  const part: Broadcast = {
    join: (channel) => broadcast.join(channel),
    leave: (channel) => broadcast.leave(channel),
    publish: (channel, bytes) => broadcast.publish(channel, bytes),
    subscribers: (channel) => broadcast.subscribers(channel),
    expect: () => broadcast.expect?.(),
    onMessage: () => 'unproven'
  }
  broadcast.onMessage = (channel, bytes, hops) => {
    const listener = channel.startsWith(prefix) ? part.onMessage : before
    return listener(channel, bytes, hops)
  }
  return part
}
