import type { ClientServerOptions } from './client-server.ts'
import type { HyParViewOptions } from './hyparview/options.ts'
import type { TreeOptions } from './tree.ts'

export type OverlayType = 'full-mesh' | 'hyparview' | 'client-server' | 'tree'

/** An overlay type and its parameters. Omitted parameters take their defaults. */
export type OverlayOptions =
  | { readonly type: 'full-mesh' }
  | ({
      readonly type: 'hyparview'
      /** The number of neighbours that receive eager pushes before the broadcast tree has formed. Default 6. */
      readonly fanout?: number
    } & Partial<Pick<HyParViewOptions, 'activeView' | 'passiveView' | 'activeWalk' | 'passiveWalk'>>)
  | ({
      readonly type: 'client-server'
      /** Whether this node is a server. The mesh needs at least one. Default false. */
      readonly server?: boolean
    } & Partial<ClientServerOptions>)
  | ({ readonly type: 'tree' } & Partial<TreeOptions>)

export const HYPARVIEW_FANOUT = 6
