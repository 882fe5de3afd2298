# Every setting of a sealed keystore. A real file gives either tpm or pkcs11 for each device.
hsm:
  soft:
    # The device without which the keystore does not open.
    sealed_by:
      tpm: /dev/tpmrm0
      pkcs11: {module: /usr/lib/new.so, token: n1, serial: "1", key: keystore, pin_file: new.pin, environment: {}, parameters: ""}
    # The old device, while you move the keystore.
    previously_sealed_by:
      tpm: /dev/tpmrm0
      pkcs11: {module: /usr/lib/old.so, token: n1, serial: "2", key: keystore, pin_file: old.pin, environment: {}, parameters: ""}
