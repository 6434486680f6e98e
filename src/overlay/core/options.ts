import type { ClientServerOptions } from './client-server.ts'
import type { HyParViewOptions } from './hyparview/options.ts'
import type { TreeOptions } from './tree.ts'

export type OverlayType = 'full-mesh' | 'hyparview' | 'client-server' | 'tree'

/** One overlay and its parameters; each has the default that its own options tell. */
export type OverlayOptions =
  | { readonly type: 'full-mesh' }
  | ({
      readonly type: 'hyparview'
      /** Neighbours that a broadcast is pushed to before its tree has formed. Default 6 (the specification's). */
      readonly fanout?: number
    } & Partial<Pick<HyParViewOptions, 'activeView' | 'passiveView' | 'activeWalk' | 'passiveWalk'>>)
  | ({
      readonly type: 'client-server'
      /** This node serves the others. Default false. At least one has to. */
      readonly server?: boolean
    } & Partial<ClientServerOptions>)
  | ({ readonly type: 'tree' } & Partial<TreeOptions>)

export const HYPARVIEW_FANOUT = 6
