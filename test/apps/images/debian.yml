needs: [curl]
changes: ['CMD ["sleep", "infinity"]']
