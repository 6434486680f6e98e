import type { ComponentLogger, Connection, Upgrader } from '@libp2p/interface'
import { AbstractMultiaddrConnection, type SendResult } from '@libp2p/utils'
import { multiaddr } from '@multiformats/multiaddr'
import type { Uint8ArrayList } from 'uint8arraylist'
import type { Channel } from '../../base/ports.ts'

export interface DetourComponents {
  upgrader: Upgrader
  logger: ComponentLogger
}

/** Upgrades a channel that is relayed through overlay peers to an end-to-end encrypted libp2p connection. */
export class DetourConnector {
  readonly #components: DetourComponents

  constructor(components: DetourComponents) {
    this.#components = components
  }

  connect(channel: Channel, peer: string, signal: AbortSignal): Promise<Connection> {
    return this.#components.upgrader.upgradeOutbound(this.#wire(channel, peer, 'outbound'), { signal })
  }

  accept(channel: Channel, peer: string, signal: AbortSignal): Promise<void> {
    return this.#components.upgrader.upgradeInbound(this.#wire(channel, peer, 'inbound'), { signal })
  }

  /** The circuit address makes libp2p prefer any direct connection. */
  #wire(channel: Channel, peer: string, direction: 'inbound' | 'outbound'): ChannelConnection {
    return new ChannelConnection(channel, {
      direction,
      remoteAddr: multiaddr(`/p2p/${channel.peer}/p2p-circuit/p2p/${peer}`),
      log: this.#components.logger.forComponent('phoenix:detour')
    })
  }
}

/** Adapts a Channel to libp2p's MultiaddrConnection. */
class ChannelConnection extends AbstractMultiaddrConnection {
  readonly #channel: Channel

  constructor(channel: Channel, init: ConstructorParameters<typeof AbstractMultiaddrConnection>[0]) {
    super(init)
    this.#channel = channel
    channel.onBytes = (bytes) => this.onData(bytes)
    channel.onDrain = () => this.safeDispatchEvent('drain')
    channel.onClose = (error) => this.onTransportClosed(error)
  }

  sendData(data: Uint8ArrayList): SendResult {
    // Copy, because the list's memory is reused after this returns.
    return { sentBytes: data.byteLength, canSendMore: this.#channel.write(data.slice()) }
  }

  async sendClose(): Promise<void> {
    await this.#channel.close()
  }

  sendReset(error: Error): void {
    this.#channel.abort(error)
  }

  sendPause(): void {
    this.#channel.pause()
  }

  sendResume(): void {
    this.#channel.resume()
  }
}
