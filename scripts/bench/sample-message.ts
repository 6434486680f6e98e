/** A sample payload for local messages, about 128 bytes in MessagePack. */
export interface SampleMessage {
  sensor: string
  sequence: number
  value: number
  unit: string
  position: { latitude: number; longitude: number }
  tags: string[]
}

export function sampleMessage(sequence: number): SampleMessage {
  return {
    sensor: 'station-17',
    sequence,
    value: (sequence % 1000) / 10,
    unit: 'celsius',
    position: { latitude: 47.61, longitude: -122.33 },
    tags: ['outdoor', 'calibrated']
  }
}
