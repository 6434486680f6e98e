import { decodeRepair, decodeSkip } from '../../../protocols/publish-subscribe/codec.ts'
import { FRAME } from '../../../protocols/publish-subscribe/constants.ts'
import type { Way, WayContext } from '../way.ts'
import { BroadcastChannels } from './broadcast-channels.ts'
import { BroadcastPublisher } from './broadcast-publisher.ts'
import { BroadcastReceiver } from './broadcast-receiver.ts'

export type BroadcastWay = ReturnType<typeof createBroadcastWay>

export function createBroadcastWay(context: WayContext) {
  const channels = new BroadcastChannels(context)
  const publisher = new BroadcastPublisher(context)
  const receiver = new BroadcastReceiver(context, channels)
  context.broadcast.onMessage = (name, bytes) => receiver.relayed(name, bytes)
  const way: Way = {
    frames: {
      [FRAME.packet]: ({ peer }, body) => receiver.linked(peer, body),
      [FRAME.skip]: ({ peer }, body) => receiver.skip(peer, decodeSkip(body))
    },
    controlFrames: { [FRAME.repair]: ({ peer }, body) => publisher.repair(peer, decodeRepair(body)) },
    peers: {
      changed: () => channels.review(),
      newIncarnation: (peer) => publisher.newIncarnation(peer),
      absence: (peer) => publisher.catchUp.absence(peer)
    },
    linkWritable: () => publisher.catchUp.pump(),
    open: ({ store }) => receiver.replayGuard.open(store),
    stop() {
      channels.stop()
      receiver.stop()
      publisher.stop()
    }
  }
  return { ...way, channels, publisher, receiver }
}
