needs: [/usr/bin/java, /usr/share/tomcat10/skel, /usr/share/java/postgresql.jar]
build: |
  add_java
  mkdir -p usr/local/tomcat/{lib,logs,temp,webapps}
  cp -rL /usr/share/tomcat10/skel/conf usr/local/tomcat
  ln -s /usr/share/java/postgresql.jar usr/local/tomcat/lib
changes:
  - ENV CATALINA_BASE=/usr/local/tomcat
  - ENV JAVA_OPTS="-Xmx128m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC"
  - EXPOSE 8080
  - CMD ["/usr/share/tomcat10/bin/catalina.sh", "run"]
