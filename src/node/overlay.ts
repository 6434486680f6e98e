import type { OverlayOptions, OverlayType } from '../overlay/core/options.ts'
import type { OverlayDriver } from '../overlay/overlay.ts'
import { resolveConfig } from './config/config.ts'

/** `node.overlay`: reads and changes the overlay topology at run time. */
export interface Overlay {
  readonly type: OverlayType
  /** The peer IDs of the neighbours that carry broadcasts. */
  readonly neighbours: readonly string[]
  /**
   * Switches topology, taking the same values as the `overlay` option. Call it on every node. Current neighbours and
   * connections in use are kept until the new overlay has formed. Throws `ERR_CONFIG` or `ERR_STOPPED`.
   *
   * @example
   * for (const node of nodes) node.overlay.use({ type: 'hyparview', activeView: 8 })
   */
  use(options: 'auto' | OverlayOptions): void
}

export function overlay(driver: OverlayDriver, running: () => void): Overlay {
  return {
    get type() {
      return driver.type
    },
    get neighbours() {
      return driver.neighbours
    },
    use(options) {
      running()
      driver.use(resolveConfig({ overlay: options }).overlay)
    }
  }
}
