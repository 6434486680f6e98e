/** The payloads that the demo's agents exchange. */

export type Dataset = 'quake' | 'flight' | 'weather'

/** An unparsed line. `sequence` is its position in the combined input. */
export interface RawRecord {
  sequence: number
  dataset: Dataset
  text: string
}

export interface Quake {
  dataset: 'quake'
  sequence: number
  magnitude: number
  place: string
  /** ms since the epoch. */
  time: number
  tsunami: boolean
}

export interface Flight {
  dataset: 'flight'
  sequence: number
  origin: string
  destination: string
  /** Minutes; negative: early. */
  delay: number
  /** Miles. */
  distance: number
}

export interface WeatherDay {
  dataset: 'weather'
  sequence: number
  date: string
  /** Tenths, so that sums are exact: mm, °C, °C, m/s. */
  precipitation: number
  high: number
  low: number
  wind: number
  sky: string
}

export type ParsedRecord = Quake | Flight | WeatherDay

export type EnrichedRecord = { enrichedBy: string } & (
  | (Quake & { band: string; area: string })
  | (Flight & { state: string; late: boolean })
  | (WeatherDay & { season: string })
)

/** The pipeline's result for one record. */
export interface Counted {
  sequence: number
  enrichedBy: string
}

/** Published for an extreme record. */
export interface Alert {
  dataset: Dataset
  sequence: number
  text: string
  /** Magnitude, minutes of delay, or mm of rain. */
  severity: number
  /** ms since the epoch, fractions included. */
  at: number
}
