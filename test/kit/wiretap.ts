import type { Channel, Host } from '../../src/base/ports.ts'

/** Intercepts a host's outgoing secure channels. `tap` sees each write and decides what is forwarded. */
export function tapSecure(host: Host, tap: (bytes: Uint8Array, channel: Channel) => Uint8Array[]): void {
  const open = host.open.bind(host)
  host.open = async (peer, protocol, options) => {
    const channel = await open(peer, protocol, options)
    if (!protocol.includes('/secure/')) return channel
    const write = channel.write.bind(channel)
    channel.write = (bytes) => tap(Uint8Array.from(bytes), channel).reduce((_, part) => write(part), true)
    return channel
  }
}
